#include "net/driver.hpp"

#include <algorithm>
#include <chrono>
#include <type_traits>
#include <utility>

#include "base/check.hpp"
#include "base/rng.hpp"
#include "net/advertise.hpp"
#include "wire/encryption/vouchers.hpp"

namespace lifering::net {
namespace {

/// Datagrams up to a jumbo frame are read whatever our own limit is, so that a cluster's limit can
/// be changed member by member.
constexpr std::size_t datagram_read_min = 9216;

/// A timer that fires so much too late shows that the thread was held up.
constexpr base::duration noticeable_delay = std::chrono::milliseconds(2);

/// The timer is postponed only by this much or more: an early wake costs less than frequent moves.
constexpr base::duration postponement_min = std::chrono::milliseconds(10);

/// Deferred inputs may cause further ones. After so many rounds other handlers get their turn.
constexpr int rounds_per_turn = 8;

/// The seed that stands for `driver_options::peers`. No valid seed text has blanks.
constexpr const char* remembered_peers = "peers of the last run";

address_families families_of(const endpoint& local) {
  if (local.is_v4()) return address_families::v4;
  return local.is_unspecified() ? address_families::both : address_families::v6;
}

/// The effects that the driver carries out; all others are for the application.
template <class Effect>
constexpr bool is_for_network =
    std::is_same_v<Effect, swim::send_datagram> || std::is_same_v<Effect, swim::open_stream> ||
    std::is_same_v<Effect, swim::send_frame> || std::is_same_v<Effect, swim::close_stream> ||
    std::is_same_v<Effect, swim::resolve_seed>;

bool says_superseded(const swim::effect& each) {
  const auto* changed = std::get_if<swim::member_changed>(&each);
  return changed != nullptr && changed->kind == event_kind::superseded;
}

}  // namespace

driver::driver(asio::any_io_executor executor, driver_options options, batch_handler on_batch)
    : strand_(std::move(executor)),
      pending_(strand_),
      options_(std::move(options)),
      on_batch_(std::move(on_batch)),
      limited_log_(options_.log),
      codec_(options_.cluster, options_.keys),
      handshake_(codec_, options_.protocol.limits.datagram),
      timer_(strand_) {
  auto& config = options_.protocol;
  const std::size_t overhead = codec_.overhead() + (options_.keys ? wire::handshake_size_max : 0);
  LIFERING_CHECK(config.limits.datagram > overhead);
  config.datagram_budget = config.limits.datagram - overhead;
  config.vouching_room = options_.keys ? wire::vouchers_size_max : 0;
  config.allows = [this](const endpoint& address) { return options_.allow.allows(address); };
}

driver::~driver() = default;

std::optional<problem> driver::open() {
  LIFERING_CHECK(state_ == state::closed);
  if (options_.advertise) {
    if (auto found = check_advertised(*options_.advertise)) return found;
  }
  const auto& config = options_.protocol;
  const auto accepted = [this](std::unique_ptr<connection> made, const endpoint& from) {
    if (check_allowed(from)) streams_->accept(std::move(made), from);
  };
  const auto accept_failed = [this](std::error_code error) {
    limited_log_(topic::accept, log_level::warning, now(), [&] {
      return "Can't accept connections, by which members join and send reliably: " +
             error.message();
    });
  };
  const auto read_max = std::max(config.limits.datagram, datagram_read_min);
  const carrier::settings with{strand_, pending_, count_, *this, accepted, accept_failed, read_max};
  auto found = options_.carried_by
                   ? open_transport(options_.carried_by, options_.bind, with, carrier_)
                   : open_sockets(options_.bind, with, carrier_);
  if (found) return found;

  pending_.keep(weak_from_this());
  const stream_set::settings limits{config.limits.streams, config.limits.streams_per_source,
                                    config.timing.stream_timeout};
  streams_.emplace(strand_, limits, *carrier_, pending_, static_cast<stream_handler&>(*this),
                   count_);
  const auto families = options_.carried_by ? address_families::both : families_of(local_address());
  resolver_.emplace(strand_, families, options_.name_server,
                    std::bind_front(&driver::seed_resolved, this));
  own_address_.emplace(local_address(), options_.advertise, options_.advertise_is_named);
  if (const auto hint = seed::parse(options_.seed_hint); hint && hint->address) {
    own_address_->note_seed({&*hint->address, 1}, now());
    own_address_->refresh(nullptr, now());
  }
  options_.self.address = own_address_->get();
  machine_.emplace(config, std::move(options_.self), base::rng(options_.seed), now());
  state_ = state::open;

  const auto advertised = own_address_->get().to_string();
  if (!options_.allow.allows(own_address_->get())) {
    options_.log(log_level::warning, "our own address " + advertised +
                                         " lies outside of the allowed networks, so members with "
                                         "the same list won't hear us; allow it too, or advertise "
                                         "one inside");
  }
  options_.log(log_level::info, "listening on " + local_address().to_string() + ", advertised as " +
                                    advertised + " (" + std::string(own_address_->origin()) +
                                    "); by " + carrier_->describe());
  return std::nullopt;
}

void driver::start() {
  LIFERING_CHECK(state_ == state::open);
  state_ = state::running;
  carrier_->start();
  arm_timer();
}

void driver::stop(std::function<void()> done) {
  if (state_ == state::open || state_ == state::running) {
    streams_->stop();
    carrier_->close();
    resolver_->close();
    timer_.cancel();
    deferred_.clear();
  }
  state_ = state::stopped;
  pending_.when_none(std::move(done));
}

void driver::command(swim::any_input input) {
  if (state_ != state::running) return;
  auto* const join = std::get_if<swim::join_command>(&input);
  if (join != nullptr && !options_.peers.empty()) join->seeds.emplace_back(remembered_peers);
  deferred_.push_back(std::move(input));
  batch_ended();
}

gauges driver::gauges() const {
  if (!carrier_) return {};
  return {.streams_open = streams_->size(),
          .stream_bytes_queued = streams_->queued(),
          .datagram_bytes_queued = carrier_->datagrams().queued(),
          .lookups_waiting = resolver_->waiting()};
}

base::time_point driver::now() {
  return base::time_point(std::chrono::steady_clock::now().time_since_epoch());
}

bool driver::begin_input() {
  LIFERING_CHECK(!effects_);
  if (state_ == state::running) effects_.emplace();
  return effects_.has_value();
}

void driver::carry_out_effects() {
  const auto list = (*effects_)->list();
  bool concerns_application = false;
  const auto dispatch = [&]<class Effect>(const Effect& effect) {
    if constexpr (is_for_network<Effect>) {
      carry_out(effect);
    } else {
      concerns_application = true;
    }
  };
  for (const auto& each : list)
    std::visit(dispatch, each);
  if (concerns_application) {
    carrier_->datagrams().flush();
    on_batch_(list);
    if (std::ranges::any_of(list, says_superseded)) stop({});
  }
  effects_.reset();
}

/// Ends every run of inputs: sends the queued datagrams, applies deferred inputs, sets the timer.
void driver::batch_ended() {
  for (int round = 0; !effects_ && state_ == state::running; ++round) {
    carrier_->datagrams().flush();
    if (deferred_.empty() || round == rounds_per_turn) return arm_timer();
    for (const auto& each : std::exchange(deferred_, {}))
      apply(each);
  }
}

void driver::arm_timer() {
  const auto due = deferred_.empty() ? machine_->next_deadline() : std::min(now(), armed_for_);
  if (due >= armed_for_ && due - armed_for_ < postponement_min) return;
  armed_for_ = due;
  timer_.expires_at(io::timer::time_point(due.time_since_epoch()));
  pending_.wait(timer_, [this] { timer_expired(); });
}

void driver::timer_expired() {
  if (state_ != state::running) return;
  // After a delay, acks that came in time may wait in the socket. They go before the timeouts.
  if (now() - std::exchange(armed_for_, base::never) >= noticeable_delay) {
    carrier_->datagrams().receive_pending();
  }
  if (const auto time = now(); time >= machine_->next_deadline() && begin_input()) {
    machine_->advance(time, **effects_);
    carry_out_effects();
  }
  refresh_address();
  batch_ended();
}

void driver::refresh_address() {
  if (state_ != state::running || !own_address_->refresh(&*machine_, now())) return;
  limited_log_(topic::moved, log_level::info, now(), [&] {
    return "advertised as " + own_address_->get().to_string() + " from now on (" +
           std::string(own_address_->origin()) + ')';
  });
  swim::update_command moved{};
  moved.address = own_address_->get();
  apply(moved);
}

void driver::carry_out(const swim::resolve_seed& effect) {
  if (effect.seed == remembered_peers) {
    pending_.post([this] { seed_resolved(remembered_peers, options_.peers, {}); });
  } else {
    resolver_->resolve(effect.seed, options_.protocol.timing.stream_timeout);
  }
}

void driver::seed_resolved(const std::string& seed, std::vector<endpoint> found,
                           std::error_code error) {
  if (!error) {
    unresolved_.erase(seed);
  } else if (unresolved_.insert(seed).second) {
    options_.log(log_level::warning,
                 "seed " + seed + " has no address that we can use: " + error.message());
  }
  const bool is_remembered = seed == remembered_peers;
  own_address_->note_seed(found, now(), is_remembered);
  refresh_address();
  apply(swim::seed_resolved{seed, std::move(found), error, is_remembered});
  batch_ended();
}

/// The packet filter of `options::allow`. Counts and logs what it rejects.
bool driver::check_allowed(const endpoint& peer) {
  if (options_.allow.allows(peer)) return true;
  ++count_.dropped_not_allowed;
  limited_log_(topic::not_allowed, log_level::warning, now(), [&] {
    return peer.to_string() + " lies outside of the allowed networks; traffic with it is dropped";
  });
  return false;
}

/// Counts bytes that the codec has refused, and logs a difference in configuration. Returns the
/// error with which a stream ends that brought such bytes.
std::error_code driver::report_dropped(wire::decode_error error, wire::bytes_view bytes,
                                       const endpoint& from, bool listens_there) {
  const auto mismatch = [&](std::uint64_t& counter, topic kind, errc code) {
    ++counter;
    rejections_.add(code, from, listens_there);
    limited_log_(kind, log_level::warning, now(), [&] {
      return "Dropped a packet from " + from.to_string() + ": " + codec_.explain(error, bytes);
    });
    return code;
  };
  switch (error) {
    case wire::decode_error::wrong_cluster:
      return mismatch(count_.dropped_wrong_cluster, topic::cluster, errc::wrong_cluster);
    case wire::decode_error::wrong_version:
      return mismatch(count_.dropped_wrong_version, topic::version, errc::wrong_version);
    case wire::decode_error::not_encrypted:
      return mismatch(count_.dropped_not_encrypted, topic::not_encrypted, errc::wrong_key);
    case wire::decode_error::cannot_decrypt:
      return mismatch(count_.dropped_cannot_decrypt, topic::key, errc::wrong_key);
    case wire::decode_error::not_ours:
      ++count_.dropped_not_ours;
      return errc::not_a_member;
    case wire::decode_error::repeated:
      ++count_.dropped_repeated;
      break;
    case wire::decode_error::over_limit:
      ++count_.dropped_over_limit;
      break;
    default:
      ++count_.dropped_malformed;
  }
  return std::make_error_code(std::errc::bad_message);
}

}  // namespace lifering::net
