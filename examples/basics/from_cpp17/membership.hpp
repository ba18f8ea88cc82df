// What the service needs of lifering, in C++17.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {
class cluster;
}

class membership {
 public:
  membership(std::string name, std::string bind, std::vector<std::string> seeds);
  ~membership();

  /// The name of the instance that owns the key, if any instance takes keys.
  std::optional<std::string> owner(std::string_view key) const;

 private:
  std::unique_ptr<lifering::cluster> cluster_;
};
