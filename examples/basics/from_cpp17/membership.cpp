// The only file that includes lifering's headers, and so the only one that is compiled as C++20.
#include "membership.hpp"

#include <lifering/cluster.hpp>
#include <utility>

// Variables add to these options, such as LIFERING_KEY_FILE.
membership::membership(std::string name, std::string bind, std::vector<std::string> seeds)
    : cluster_(std::make_unique<lifering::cluster>(
          lifering::options_from_environment({.name = std::move(name),
                                              .cluster = "from-cpp17",
                                              .bind = std::move(bind),
                                              .seeds = std::move(seeds)}))) {
  cluster_->start().or_throw();
}

membership::~membership() = default;

std::optional<std::string> membership::owner(std::string_view key) const {
  if (const auto found = cluster_->owner(key)) return found->name;
  return std::nullopt;
}
