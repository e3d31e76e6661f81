;; Reduces a long input to 836 bytes with the same CRC-32C. After a change, run `bun scripts/assemble-wasm.ts`.
;;
;; A CRC is the remainder of a division of polynomials. Dividing by a multiple of the CRC's polynomial first does not change it.
;; One such multiple has only six terms: x^209 + x^144 + x^54 + x^39 + x^14 + 1. So has its 32nd power, in which each exponent counts
;; words of 4 bytes. Long division by that takes only XORs of whole bytes: each byte of the quotient is the input's byte, plus
;; the quotient's bytes at these distances before it.
;;
;;   term        x^144  x^54  x^39  x^14    1
;;   distance      260   620   680   780  836     4 * (209 - exponent)
;;   offset        576   216   156    56    0     836 - distance
;;
;; The memory:
;;
;;   0 to 848        the remainder, rounded up to whole steps
;;   1212 to 2048    zeros that are never written: the quotient before its start
;;   from 2048       the input, which the quotient replaces
(module
  (memory (export "memory") 2)

  ;; $length is at least 840. $crc is the state of the checksum before the input. The remainder's checksum starts from a state of 0.
  (func (export "reduce") (param $length i32) (param $crc i32)
    (local $quotientEnd i32)
    (local.set $quotientEnd (i32.sub (i32.add (i32.const 2048) (local.get $length)) (i32.const 836)))

    ;; Starting from a state is the same as adding it to the first four bytes.
    (i32.store (i32.const 2048) (i32.xor (i32.load (i32.const 2048)) (local.get $crc)))

    ;; The last 836 bytes of the input become the remainder. They are moved away, because the quotient must be followed by zeros.
    (memory.copy (i32.const 0) (local.get $quotientEnd) (i32.const 836))
    (call $addQuotient (i32.const 2048) (local.get $quotientEnd) (i32.const 1212))
    (memory.fill (local.get $quotientEnd) (i32.const 0) (i32.const 836))
    (call $addQuotient (i32.const 0) (i32.const 836) (i32.sub (local.get $quotientEnd) (i32.const 836))))

  ;; Adds the five terms to each byte from $to up to $end, and to at most 15 more. $from is the quotient 836 bytes earlier.
  (func $addQuotient (param $to i32) (param $end i32) (param $from i32)
    (loop $step
      (v128.store
        (local.get $to)
        (v128.xor
          (v128.xor
            (v128.xor (v128.load (local.get $to)) (v128.load (local.get $from)))
            (v128.xor (v128.load offset=56 (local.get $from)) (v128.load offset=156 (local.get $from))))
          (v128.xor (v128.load offset=216 (local.get $from)) (v128.load offset=576 (local.get $from)))))
      (local.set $from (i32.add (local.get $from) (i32.const 16)))
      (local.set $to (i32.add (local.get $to) (i32.const 16)))
      (br_if $step (i32.lt_u (local.get $to) (local.get $end))))))
