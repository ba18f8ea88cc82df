// Gives the library access to the wire::keyring inside the public keyring.
#pragma once

#include <lifering/keyring.hpp>
#include <memory>

#include "wire/encryption/keyring.hpp"

namespace lifering {

struct keyring_access {
  static std::shared_ptr<const wire::keyring> inside(const keyring& of) { return of.inside_; }
};

}  // namespace lifering
