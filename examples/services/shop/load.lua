-- For wrk: 1000 tenants update and read their carts.
function request()
  local headers = { ["X-Tenant"] = "tenant-" .. math.random(1000) }
  if math.random(2) == 1 then return wrk.format("GET", "/cart", headers) end
  return wrk.format("PUT", "/cart/product" .. math.random(10) .. "/" .. math.random(9), headers, "")
end
