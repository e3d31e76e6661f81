-- The wrk script of the HTTP benchmark. It cycles through a list of paths. Requests are built before the
-- clock starts, so that the load generator uses little CPU.
--
--   wrk ... URL -- METHOD PATHS_FILE BODY_BYTES [BODY_FILE]
--
-- PATHS_FILE has one path per line. If it has only one, `{random:N}` in it stands for a number below N, drawn for each request.
-- Prints one line of JSON at the end; latencies are in microseconds.

local requests = {}
local count = 0
local at = 0

function init(args)
  local method, file, body_bytes = args[1], args[2], tonumber(args[3])
  local body = nil
  if body_bytes > 0 then
    wrk.headers["Content-Type"] = "application/octet-stream"
    body = string.rep("x", body_bytes)
  end
  if args[4] then
    body = assert(io.open(args[4], "rb")):read("*a")
  end
  for path in io.lines(file) do
    count = count + 1
    requests[count] = wrk.format(method, path, nil, body)
  end
  local before, bound, after = string.match(requests[1], "^(.-){random:(%d+)}(.*)$")
  if count == 1 and bound then
    local limit = tonumber(bound)
    math.randomseed(os.time())
    request = function()
      return before .. (math.random(limit) - 1) .. after
    end
  end
end

function request()
  at = at % count + 1
  return requests[at]
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format(
    '{"requests":%d,"microseconds":%d,"bytes":%d,"rejected":%d,"broken":%d,"timedOut":%d,"p50":%d,"p99":%d,"max":%d}\n',
    summary.requests, summary.duration, summary.bytes,
    errors.status, errors.connect + errors.read + errors.write, errors.timeout,
    latency:percentile(50), latency:percentile(99), latency.max))
end
