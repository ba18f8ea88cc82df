// A lease store by its name on a command line, for the programs of tests and benchmarks.
#pragma once

#include <lifering/ownership.hpp>
#include <memory>
#include <stdexcept>
#include <string>

#if defined(LIFERING_KUBERNETES)
#include <lifering/ownership/kubernetes.hpp>
#endif
#if defined(LIFERING_POSTGRES)
#include <lifering/ownership/postgres.hpp>
#endif

namespace lifering_test {

/// `address` is "file:FOLDER", "postgres:CONNECTION", or "kubernetes:FOLDER_OF_THE_SERVICE_ACCOUNT"
/// with the server in the environment, as in a pod.
inline std::shared_ptr<lifering::lease_store> named_store(const std::string& address) {
  const std::string rest = address.substr(address.find(':') + 1);
  if (address.starts_with("file:")) return lifering::file_lease_store(rest);
#if defined(LIFERING_POSTGRES)
  if (address.starts_with("postgres:")) return lifering::postgres_lease_store(rest);
#endif
#if defined(LIFERING_KUBERNETES)
  if (address.starts_with("kubernetes:"))
    return lifering::kubernetes_lease_store({.account_folder = rest});
#endif
  throw std::runtime_error("this program was built without a store for \"" + address + '"');
}

}  // namespace lifering_test
