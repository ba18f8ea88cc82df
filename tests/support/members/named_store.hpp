// A lease store by its name on a command line, for the programs of tests and benchmarks.
#pragma once

#include <cstdlib>
#include <lifering/ownership.hpp>
#include <memory>
#include <sstream>
#include <stdexcept>
#include <string>

#if defined(LIFERING_ETCD)
#include <lifering/ownership/etcd.hpp>
#endif
#if defined(LIFERING_KUBERNETES)
#include <lifering/ownership/kubernetes.hpp>
#endif
#if defined(LIFERING_POSTGRES)
#include <lifering/ownership/postgres.hpp>
#endif

namespace lifering_test {

inline std::string variable(const char* name, const std::string& otherwise = "") {
  return std::getenv(name) ? std::getenv(name) : otherwise;
}

#if defined(LIFERING_ETCD)
inline lifering::etcd_options etcd_options_of(const std::string& endpoints) {
  lifering::etcd_options settings{.endpoints = {},
                                  .ca_file = variable("CA_FILE"),
                                  .certificate_file = variable("CERTIFICATE_FILE"),
                                  .key_file = variable("KEY_FILE"),
                                  .user = variable("STORE_USER"),
                                  .password = variable("STORE_PASSWORD"),
                                  .password_file = variable("PASSWORD_FILE")};
  settings.prefix = variable("STORE_PREFIX", settings.prefix);
  std::istringstream list(endpoints);
  for (std::string each; std::getline(list, each, ',');)
    settings.endpoints.push_back(each);
  return settings;
}
#endif

/// `address` is "file:DIRECTORY", "postgres:CONNECTION", "kubernetes:SERVICE_ACCOUNT_DIRECTORY"
/// with the server in the environment, as in a pod, or "etcd:URL,URL...". Other options are
/// taken from the variables of the environment that this file names.
inline std::shared_ptr<lifering::lease_store> named_store(const std::string& address) {
  const std::string rest = address.substr(address.find(':') + 1);
  if (address.starts_with("file:")) return lifering::file_lease_store(rest);
#if defined(LIFERING_POSTGRES)
  if (address.starts_with("postgres:"))
    return lifering::postgres_lease_store(rest, variable("STORE_TABLE", "lifering_leases"));
#endif
#if defined(LIFERING_KUBERNETES)
  if (address.starts_with("kubernetes:"))
    return lifering::kubernetes_lease_store({.server = variable("STORE_SERVER"),
                                             .service_account_dir = rest,
                                             .lease_namespace = variable("STORE_NAMESPACE")});
#endif
#if defined(LIFERING_ETCD)
  if (address.starts_with("etcd:")) return lifering::etcd_lease_store(etcd_options_of(rest));
#endif
  throw std::runtime_error("this program was built without a store for \"" + address + '"');
}

}  // namespace lifering_test
