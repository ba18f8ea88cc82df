// The part of lifering that the application needs, behind a C++17 interface.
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

  /// The name of the member that owns the key, or std::nullopt if no member owns keys.
  std::optional<std::string> owner(std::string_view key) const;

 private:
  std::unique_ptr<lifering::cluster> cluster_;
};
