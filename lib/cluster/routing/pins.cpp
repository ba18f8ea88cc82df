#include "cluster/routing/pins.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"
#include "cluster/engine.hpp"

namespace lifering::cluster_detail {

std::optional<std::uint64_t> generation_of_pin(const member& at, std::string_view ring,
                                               std::string_view key) {
  const auto pins = at.claims_on(ring).pins;
  const auto found = pins.find(key);
  return found == pins.end() ? std::nullopt : std::optional(found->second);
}

std::vector<held_pin> pins_of(const record_list& members, std::string_view ring,
                              std::string_view key) {
  std::vector<held_pin> pins;
  for (const auto& record : members) {
    // This spares us the decoding of nearly all records.
    if (record->text(swim::text_field::claims).find(key) == std::string_view::npos) continue;
    const member each = swim::to_member(*record);
    if (const auto generation = generation_of_pin(each, ring, key))
      pins.push_back({each.name, *generation, each.takes_keys(ring)});
  }
  std::ranges::stable_sort(pins, std::greater{}, &held_pin::generation);
  return pins;
}

std::vector<std::string> with_replaced_pin(const record_list& members, std::string_view ring,
                                           std::string_view key) {
  std::vector<std::string> names;
  bool is_replaced = false;
  for (const held_pin& each : pins_of(members, ring, key)) {
    if (is_replaced) names.push_back(each.member);
    if (each.is_in_effect && each.generation != 0) is_replaced = true;
  }
  return names;
}

std::string pin_request(pin_verb verb, std::string_view ring, std::string_view key,
                        std::uint64_t generation) {
  return std::string{static_cast<char>(verb), static_cast<char>(ring.size())} + std::string(ring) +
         std::to_string(generation) + ' ' + std::string(key);
}

std::optional<claim_change> read_pin_request(std::string_view request) {
  if (request.size() < 2) return std::nullopt;
  const auto verb = static_cast<pin_verb>(request[0]);
  const std::size_t ring_end = std::size_t{2} + static_cast<unsigned char>(request[1]);
  const std::size_t space = request.find(' ', ring_end);
  std::uint64_t generation = 0;
  if (space == request.npos ||
      !base::parse_number(request.substr(ring_end, space - ring_end), generation))
    return std::nullopt;
  const std::string ring(request.substr(2, ring_end - 2));
  const std::string key(request.substr(space + 1));
  switch (verb) {
    case pin_verb::pin:
      return claim_change{ring, [=](ring_claims& claims) {
                            claims.pins[key] = std::max(claims.pins[key], generation);
                          }};
    case pin_verb::unpin:
      return claim_change{ring, [key](ring_claims& claims) { claims.pins.erase(key); }};
    case pin_verb::dedicate:
    case pin_verb::undedicate:
      return claim_change{
          {}, [verb](ring_claims& claims) { claims.dedicated = verb == pin_verb::dedicate; }};
  }
  return std::nullopt;
}

std::uint64_t next_generation(const record_list& members, const std::vector<member>& gone,
                              std::string_view ring, std::string_view key) {
  std::uint64_t highest = base::wall_clock_ms();
  for (const held_pin& each : pins_of(members, ring, key))
    highest = std::max(highest, each.generation);
  for (const member& each : gone)
    highest = std::max(highest, generation_of_pin(each, ring, key).value_or(0));
  return std::min(highest + 1, pin_generation_max);
}

// --- Our own pins ---

swim::record_ptr pin_keeper::restore(swim::record_ptr first) {
  if (engine_.options().pins_file.empty()) return first;
  file_ = std::make_unique<pins_file>(engine_.options(), engine_.log());
  return file_->restore(std::move(first));
}

/// The answer is sent after our rings have changed, so it carries their new fingerprint. The asker
/// can then call agreed() without a race. It also waits for the pins file, so that no crash undoes
/// a change that we have confirmed.
void pin_keeper::on_request(const incoming_query& query) {
  const auto change = read_pin_request(query.payload);
  if (!change) return;
  engine_.log()(query.from == engine_.options().name ? log_level::info : log_level::warning,
                "Changing our pins at the request of " + base::quoted(query.from) + " from " +
                    query.source.to_string() + '.');
  engine_.change_claims(*change, [this, query](const outcome& done) {
    if (!done.reason.empty()) return query.respond(done.reason.substr(0, query.answer_max));
    save([query, answer = std::to_string(engine_.gossiped_record().incarnation)] {
      query.respond(answer);
    });
  });
}

void pin_keeper::drop_replaced() {
  const auto state = engine_.state();
  for (const auto& [ring, claims] : swim::to_member(*state.self).claims) {
    for (const auto& pin : claims.pins) {
      const std::string& key = pin.first;
      const auto replaced = with_replaced_pin(*state.members, ring, key);
      if (std::ranges::count(replaced, engine_.options().name) == 0) continue;
      engine_.log()(log_level::info, "Dropping our pin of " + base::quoted(key) +
                                         ", since another member has a later one.");
      engine_.change_claims({ring, [key](ring_claims& own) { own.pins.erase(key); }},
                            [this](const outcome&) { save([] {}); });
    }
  }
}

void pin_keeper::save(std::function<void()> done) {
  file_ ? file_->save(engine_.gossiped_record(), std::move(done)) : done();
}

}  // namespace lifering::cluster_detail
