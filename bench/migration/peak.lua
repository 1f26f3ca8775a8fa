-- Requests for wrk, about random keys or services of cost-clients.ts. The path of the URL is their kind: get, health or put.

function init()
  math.randomseed(os.time() * 256 + tonumber(wrk.host:match("%d+$")))
end

function request()
  local n = math.random(0, 4999)
  local key = "/v1/kv/app/team" .. math.floor(n / 200) .. "/setting" .. n % 200
  if wrk.path == "/health" then return wrk.format("GET", "/v1/health/service/web" .. n % 40 .. "?passing") end
  if wrk.path == "/get" then return wrk.format("GET", key) end
  return wrk.format("PUT", key, nil, math.random() .. string.rep(".", 184))
end
