;; Decodes one LZ4 block. After a change, run `bun scripts/assemble-wasm.ts`.
;;
;; A block is a series of sequences. Each has a token, literals to copy from the input, and a match to copy from the earlier output.
;; The token's high four bits count the literals, and its low four the bytes of the match beyond four. A count of 15 goes on in
;; further bytes, up to the first that is not 255. The last sequence has no match.
;;
;; Copies run in whole steps of 16 bytes, so they read and write up to 64 bytes too many. The memory also holds what earlier blocks
;; left there. None of that reaches the result, because of these invariants:
;;
;; - Every byte from $window up to $out is history or decoded output. $out advances only by the exact length of a copy, so
;;   the next copy overwrites the excess.
;; - A match starts within that range, and each of its steps reads only bytes that are final.
;; - The result counts only if the sequences end exactly at $inEnd. $in never moves back, so reading beyond the input fails the block.
;;
;; The caller leaves 128 spare bytes after $inEnd and after $outEnd, and keeps all addresses below 2^31 - 1024, so that no sum overflows.
;; For CPUs without SIMD, the script makes a second binary, in which each step is two copies of 8 bytes.
(module
  (memory (export "memory") 1)

  ;; Returns the end of the output, or -1 if the block is malformed or does not fit. The second result is 1 if the block ends as
  ;; the format prescribes: with five literals, and with its last match starting at least twelve bytes before the end.
  (func (export "decode")
    (param $in i32) (param $inEnd i32) (param $window i32) (param $out i32) (param $outEnd i32)
    (result i32 i32)
    (local $token i32)
    (local $literals i32)
    (local $matched i32)
    (local $distance i32)
    (local $isLong i32)
    (local $byte i32)
    (local $from i32)
    (local $to i32)

    (block $malformed
      (loop $sequence
        (br_if $malformed (i32.ge_u (local.get $in) (local.get $inEnd)))
        (local.set $token (i32.load8_u (local.get $in)))
        (local.set $in (i32.add (local.get $in) (i32.const 1)))

        ;; The literals. Fewer than 15 take one step, which fits in the spare bytes, so their bounds are checked later.
        (local.set $literals (i32.shr_u (local.get $token) (i32.const 4)))
        (if (i32.lt_u (local.get $literals) (i32.const 15))
          (then (v128.store (local.get $out) (v128.load (local.get $in))))
          (else
            (loop $length
              (local.set $byte (i32.load8_u (local.get $in)))
              (local.set $in (i32.add (local.get $in) (i32.const 1)))
              (local.set $literals (i32.add (local.get $literals) (local.get $byte)))
              (br_if $malformed (i32.gt_u (i32.add (local.get $in) (local.get $literals)) (local.get $inEnd)))
              (br_if $length (i32.eq (local.get $byte) (i32.const 255))))
            (br_if $malformed (i32.gt_u (i32.add (local.get $out) (local.get $literals)) (local.get $outEnd)))
            (local.set $from (local.get $in))
            (local.set $to (local.get $out))
            (loop $step
              (v128.store (local.get $to) (v128.load (local.get $from)))
              (local.set $from (i32.add (local.get $from) (i32.const 16)))
              (local.set $to (i32.add (local.get $to) (i32.const 16)))
              (br_if $step (i32.lt_u (local.get $to) (i32.add (local.get $out) (local.get $literals)))))))
        (local.set $in (i32.add (local.get $in) (local.get $literals)))
        (local.set $out (i32.add (local.get $out) (local.get $literals)))

        ;; The last sequence ends here. $matched is that of the one before, or 0.
        (if (i32.ge_u (local.get $in) (local.get $inEnd))
          (then
            (br_if $malformed (i32.ne (local.get $in) (local.get $inEnd)))
            (br_if $malformed (i32.gt_u (local.get $out) (local.get $outEnd)))
            (return
              (local.get $out)
              (i32.or
                (i32.eqz (local.get $matched))
                (i32.and
                  (i32.ge_u (local.get $literals) (i32.const 5))
                  (i32.ge_u (i32.add (local.get $matched) (local.get $literals)) (i32.const 12)))))))

        ;; The match's distance and length. The first further byte of the length is taken without a branch, because a CPU
        ;; often mispredicts that branch on JSON. If there is no such byte, $byte is 0.
        (local.set $distance (i32.load16_u (local.get $in)))
        (local.set $matched (i32.and (local.get $token) (i32.const 15)))
        (local.set $isLong (i32.eq (local.get $matched) (i32.const 15)))
        (local.set $byte (i32.and (i32.load8_u offset=2 (local.get $in)) (i32.sub (i32.const 0) (local.get $isLong))))
        (local.set $in (i32.add (i32.add (local.get $in) (i32.const 2)) (local.get $isLong)))
        (local.set $matched (i32.add (i32.add (local.get $matched) (i32.const 4)) (local.get $byte)))
        (if (i32.eq (local.get $byte) (i32.const 255))
          (then
            (loop $length
              (br_if $malformed (i32.ge_u (local.get $in) (local.get $inEnd)))
              (br_if $malformed (i32.gt_u (local.get $matched) (local.get $outEnd)))
              (local.set $byte (i32.load8_u (local.get $in)))
              (local.set $in (i32.add (local.get $in) (i32.const 1)))
              (local.set $matched (i32.add (local.get $matched) (local.get $byte)))
              (br_if $length (i32.eq (local.get $byte) (i32.const 255))))))

        ;; The match. The comparison is signed, because a distance can lead below address 0.
        (local.set $from (i32.sub (local.get $out) (local.get $distance)))
        (br_if $malformed (i32.lt_s (local.get $from) (local.get $window)))
        (local.set $to (local.get $out))
        (local.set $out (i32.add (local.get $out) (local.get $matched)))
        (br_if $malformed (i32.gt_u (local.get $out) (local.get $outEnd)))
        (if (i32.ge_u (local.get $distance) (i32.const 16))
          (then
            ;; Four steps cover most matches, so the loop's branch is predictable.
            (loop $steps
              (v128.store (local.get $to) (v128.load (local.get $from)))
              (v128.store offset=16 (local.get $to) (v128.load offset=16 (local.get $from)))
              (v128.store offset=32 (local.get $to) (v128.load offset=32 (local.get $from)))
              (v128.store offset=48 (local.get $to) (v128.load offset=48 (local.get $from)))
              (local.set $from (i32.add (local.get $from) (i32.const 64)))
              (local.set $to (i32.add (local.get $to) (i32.const 64)))
              (br_if $steps (i32.lt_u (local.get $to) (local.get $out)))))
          (else
            (br_if $malformed (i32.eqz (local.get $distance)))
            (call $repeat (local.get $from) (local.get $to) (local.get $out))))
        (br $sequence)))
    (i32.const -1)
    (i32.const 0))

  ;; Repeats the bytes from $from up to $to, which are fewer than a step, until $end.
  (func $repeat (param $from i32) (param $to i32) (param $end i32)
    (local $count i32)
    ;; Of each step, only the bytes before $to were final. That doubles the pattern, until it is as long as a step.
    (loop $double
      (v128.store (local.get $to) (v128.load (local.get $from)))
      (local.set $to (i32.add (local.get $to) (i32.sub (local.get $to) (local.get $from))))
      (if (i32.ge_u (local.get $to) (local.get $end)) (then (return)))
      (br_if $double (i32.lt_u (i32.sub (local.get $to) (local.get $from)) (i32.const 16))))
    (loop $step
      (v128.store (local.get $to) (v128.load (local.get $from)))
      (local.set $from (i32.add (local.get $from) (i32.const 16)))
      (local.set $to (i32.add (local.get $to) (i32.const 16)))
      (br_if $step (i32.lt_u (local.get $to) (local.get $end))))))
