#include "net/dns/resolver.hpp"

#include <lifering/error.hpp>
#include <utility>

namespace lifering::net {

resolver::resolver(io::executor executor, const lookup_settings& settings, handler resolved)
    : executor_(std::move(executor)),
      settings_(settings),
      on_resolved_(std::make_shared<handler>(std::move(resolved))) {}

void resolver::close() {
  // Destroying the lookups stops their threads from posting results to the executor. So the
  // executor's context may be destroyed after close().
  lookups_.clear();
  waiting_.clear();
  on_resolved_.reset();
}

void resolver::resolve(const std::string& seed_text) {
  if (!on_resolved_ || !waiting_.insert(seed_text).second) return;
  const auto parsed = seed::parse(seed_text);
  // This callback may run on a lookup's thread, so it posts the result to the executor.
  const auto post_result = [this, weak = std::weak_ptr(on_resolved_),
                            seed_text](lookup_result found) {
    io::post(executor_, [this, weak, seed_text, found = std::move(found)] {
      if (const auto is_open = weak.lock()) deliver(seed_text, found);
    });
  };
  if (!parsed) return post_result({.error = errc::invalid_seed});
  if (parsed->address) return post_result({{*parsed->address}});
  lookups_.try_emplace(seed_text, *parsed, settings_, post_result).first->second.begin();
}

void resolver::deliver(const std::string& seed_text, lookup_result found) {
  const auto unreachable = std::erase_if(found.addresses, [this](const endpoint& each) {
    return settings_.family == (each.is_v4() ? AF_INET6 : AF_INET);
  });
  if (unreachable > 0 && found.addresses.empty())
    found.error = make_error_code(std::errc::address_family_not_supported);
  waiting_.erase(seed_text);
  (*on_resolved_)(seed_text, std::move(found.addresses), found.error);
}

}  // namespace lifering::net
