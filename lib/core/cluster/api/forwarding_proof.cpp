#include <lifering/detail/forwarding_proof.hpp>

#include "cluster/driver.hpp"
#include "internal/internal_services.hpp"
#include "wire/encryption/call_secret.hpp"

namespace lifering {

using cluster_detail::cluster_driver;

/// An entry in the services of a present member, even a secret one, or else an empty string.
static std::string service_of(const cluster& self, std::string_view name, const char* service) {
  const auto records = cluster_driver::of(self).publisher().records();
  const swim::record_ptr found = cluster_detail::find_member(*records, name);
  return found ? swim::fields_of(*found).services[service] : "";
}

std::string router_secret_of(const cluster& self, std::string_view name) {
  return service_of(self, name, router_secret_service);
}

namespace detail {

void publish_forwarding_secret(cluster& self) {
  const std::string& secret = cluster_driver::of(self).call_secret();
  open_port(self).update({.services = {{grpc_secret_service, secret}}});
}

std::string forwarding_proof(const cluster& self, std::string_view recipient,
                             std::string_view method, std::string_view key) {
  return wire::sign_call(service_of(self, recipient, grpc_secret_service), method, key);
}

bool is_forwarding_proof(const cluster& self, std::string_view proof, std::string_view method,
                         std::string_view key) {
  return wire::is_call_signature(proof, cluster_driver::of(self).call_secret(), method, key);
}

}  // namespace detail
}  // namespace lifering
