#include "cluster/routing/own_claims.hpp"

#include <algorithm>

#include "cluster/routing/pins.hpp"

namespace lifering::cluster_detail {

swim::record_ptr own_claims::restore(swim::record_ptr self, const base::logger& log) {
  if (member_.options.pins_file.empty()) return self;
  file_ = std::make_unique<pins_file>(member_.options, log);
  return file_->restore(std::move(self));
}

void own_claims::change(const claim_change& edit, continuation done) const {
  auto changed = swim::fields_of(member_.record());
  const ring_claims before = changed.claims;
  if (const auto found = apply_claim_change(member_.options, edit, changed))
    return done({found->code, found->text});
  member_.publish(changed.claims != before ? std::optional(changed.claims) : std::nullopt,
                  std::move(done));
}

/// The response is delayed until two things have happened:
/// - Our rings show the change. The response then carries their new checksum, which the requesting
///   member needs if it calls await_agreement() next.
/// - The pins file is written, so that a crash can't undo a change that we have confirmed.
void own_claims::on_pin_request(const incoming_query& query) const {
  const auto edit = read_pin_request(query.payload);
  if (!edit) return;
  member_.log.pin_change_requested(query, query.from == member_.options.name);
  change(*edit, [this, query](const outcome& done) {
    if (!done.reason.empty())
      return query.respond(done.reason.substr(0, query.max_response_size)).or_throw();
    save([query, response = std::to_string(member_.record().incarnation)] {
      query.respond(response).or_throw();
    });
  });
}

void own_claims::drop_replaced_pins(const record_list& members) const {
  const member self = swim::to_member(member_.record());
  for (const auto& pin : self.claims.pins) {
    const std::string& key = pin.first;
    if (std::ranges::count(members_with_replaced_pin(members, key), self.name) == 0) continue;
    member_.log.pin_replaced(key);
    change([key](ring_claims& own) { own.pins.erase(key); },
           [this](const outcome&) { save([] {}); });
  }
}

void own_claims::save(std::function<void()> done) const {
  file_ ? file_->save(member_.record(), std::move(done)) : done();
}

}  // namespace lifering::cluster_detail
