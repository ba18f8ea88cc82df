// lifering::ownership: a node without entries, whose keeper calls the application's handlers.
#include <algorithm>
#include <future>
#include <lifering/extension.hpp>
#include <lifering/monitor.hpp>
#include <lifering/ownership.hpp>
#include <mutex>
#include <unordered_map>

#include "base/option_checks.hpp"
#include "base/text.hpp"
#include "shards/ownership/keeper.hpp"
#include "shards/shell/engine.hpp"
#include "shards/shell/thread_pool.hpp"

namespace lifering::shards::detail {
namespace {

options node_options_of(const ownership_options& given) {
  // A member that gossip reaches but we don't is removed after `partition_timeout`. That must leave
  // time for its connection to break, and for a relay to be found.
  return {.name = given.name,
          .bind = given.bind,
          .advertise = given.advertise,
          .shard_bits = given.shard_bits,
          .lease = given.lease,
          .partition_timeout = 2 * given.lease + std::chrono::seconds{3}};
}

}  // namespace

struct no_entries final : memory_store {
  std::string read(shard_id, std::string_view, std::string_view) override { return {}; }
  std::string write(shard_id, std::string_view, std::string_view) override { return {}; }
};

class ownership_engine final : keeper::listener {
 public:
  using callback = std::function<void(result<entry>)>;

  ownership_engine(cluster& members, ownership_handlers handlers, const ownership_options& given)
      : cluster_(members),
        handlers_(std::move(handlers)),
        workers_("lifering-keys", given.threads_max),
        lose_workers_("lifering-keys", given.threads_max),
        keeper_(node_options_of(given), {given.release_timeout, given.idle_timeout}, *this),
        node_(members, store_, node_options_of(given), &keeper_, given.trust_closed_port),
        collector_(extension(members).add_collector([this](auto& all) { collect(all); })) {}

  // A `release` that outlasts the node is still followed by `lose`, so that pool ends last.
  ~ownership_engine() {
    collector_.remove();
    node_.stop();
    workers_.finish();
    std::unique_lock lock(link_->mutex);
    link_->engine = nullptr;
    lock.unlock();
    lose_workers_.finish();
  }

  guard try_enter(std::string_view key) {
    return guard(tenure(keeper_.try_enter(key, clock_now())));
  }

  void enter(std::string_view key, std::chrono::milliseconds timeout, callback done) {
    using namespace std::chrono_literals;
    node_.with_machine([&](machine* node) {
      if (calls_.size() >= node_.settings().requests_max) {
        done({{errc::busy, "too many requests are waiting; try again later"}, {}});
        return false;
      }
      const call_id id = ++last_call_;
      calls_.emplace(id, std::move(done));
      const std::string* holder =
          node ? keeper_.holder_of(key, *node) : keeper_.last_holder_of(key);
      if (holder != nullptr && forward(id, *holder)) return false;
      if (node == nullptr) {
        refuse(id, {errc::stopped, "this member has left its group"});
        return false;
      }
      keeper_.enter(id, key, clock_now() + std::clamp(timeout, 0ms, 3'600'000ms));
      return true;
    });
  }

  void set_kept(std::string_view key, bool kept) {
    node_.with_machine([&](machine*) {
      kept ? keeper_.keep_active(key) : keeper_.deactivate(key, clock_now());
      return true;
    });
  }

  ownership_status status() {
    ownership_status now{.failed = failed_};
    node_.with_machine([&](machine* node) {
      const keeper::counters& count = keeper_.count();
      now.active_keys = count.active;
      now.acquired = count.acquired;
      now.released = count.released;
      now.lost = count.lost;
      if (node == nullptr) return false;
      const shards::status state = node->describe();
      now.serving = state.serving;
      now.balanced = state.balanced;
      now.members = state.nodes;
      now.shards = state.shards_owned;
      now.shards_moving = state.shards_moving;
      now.waiting_for = node->shards().waiting_for();
      return false;
    });
    return now;
  }

  engine& node() { return node_; }

 private:
  /// How a completion, which the application may keep for any time, reaches this object.
  struct link {
    std::mutex mutex;
    ownership_engine* engine = nullptr;
  };

  /// One call of a handler. It ends when the function has returned and its completion is called.
  struct handler_call {
    void arrive(const result<>& outcome) {
      const std::lock_guard lock(to->mutex);
      if (first_error) first_error = outcome;
      if (--missing == 0 && to->engine != nullptr) to->engine->finished(*this);
    }

    std::shared_ptr<link> to;
    handler_kind kind;
    holding_ptr held;
    int missing = 2;
    result<> first_error{};
  };

  /// Shared by the copies of a completion.
  struct completion_state {
    explicit completion_state(std::shared_ptr<handler_call> of) : call(std::move(of)) {}
    ~completion_state() { report({errc::canceled, "its completion was never called"}); }
    void report(const result<>& outcome) {
      if (!reported.exchange(true)) call->arrive(outcome);
    }

    const std::shared_ptr<handler_call> call;
    std::atomic<bool> reported{false};
  };

  void run(handler_kind kind, holding_ptr held) override {
    auto call = std::make_shared<handler_call>(handler_call{link_, kind, std::move(held)});
    (kind == handler_kind::lose ? lose_workers_ : workers_).post([this, call = std::move(call)] {
      const auto state = std::make_shared<completion_state>(call);
      const result<> outcome = invoke(*call, state);
      call->arrive(outcome);
      if (!outcome) state->report(outcome);
    });
  }

  result<> invoke(const handler_call& call, const std::shared_ptr<completion_state>& state) try {
    const tenure held(call.held);
    if (call.kind != handler_kind::lose && !held.valid())
      return {errc::canceled, "the key was lost before the handler's turn"};
    const key_handler& handler = call.kind == handler_kind::acquire   ? handlers_.acquire
                                 : call.kind == handler_kind::release ? handlers_.release
                                                                      : handlers_.lose;
    handler.function_(
        held, key_handler::completion([state](const result<>& given) { state->report(given); }));
    return {};
  } catch (const std::system_error& error) {
    return {error.code() ? error.code() : std::make_error_code(std::errc::io_error), error.what()};
  } catch (const std::exception& error) {
    return {std::make_error_code(std::errc::io_error), error.what()};
  } catch (...) {
    return {std::make_error_code(std::errc::io_error), "the handler threw an exception"};
  }

  void finished(const handler_call& call) {
    if (!call.first_error) {
      ++failed_;
      constexpr const char* names[] = {"acquire", "release", "lose"};
      warn(std::string("the handler ") + names[static_cast<int>(call.kind)] + " has failed for " +
           base::quoted(call.held->key) + ": " + call.first_error.message);
    }
    node_.with_machine([&](machine*) {
      keeper_.finished(*call.held, call.first_error, clock_now());
      return true;
    });
  }

  void admit(call_id id, holding_ptr held) override {
    calls_.extract(id).mapped()({{}, {.guard = guard(tenure(std::move(held)))}});
  }

  bool forward(call_id id, const std::string& holder) override {
    const member_list members = cluster_.members();
    const member* found = members.find(holder);
    if (found != nullptr) calls_.extract(id).mapped()({{}, {.holder = *found}});
    return found != nullptr;
  }

  void refuse(call_id id, const result<>& reason) override {
    calls_.extract(id).mapped()({reason, {}});
  }

  void overdue(const std::string& key) override {
    warn(base::quoted(key) + " was not released within release_timeout, so it is lost");
  }

  void warn(const std::string& explanation) const {
    // Runbook: has failed for, was not released within release_timeout
    extension(cluster_).log(log_level::warning, node_.settings().name + ": " + explanation);
  }

  void collect(std::vector<metric>& all) {
    const ownership_status now = status();
    const auto add = [&](const char* name, const char* help, bool counter, std::uint64_t value) {
      all.push_back({std::string("ownership_") + name,
                     help,
                     {{"group", node_.settings().name}},
                     counter,
                     static_cast<double>(value)});
    };
    add("serving", "1 while this member has a lease.", false, now.serving);
    add("members", "Members of the group.", false, now.members);
    add("active_keys", "Keys that this member holds.", false, now.active_keys);
    add("shards", "Shards that are assigned to this member.", false, now.shards);
    add("shards_moving", "Shards on their way to or from this member.", false, now.shards_moving);
    add("acquired", "Keys acquired.", true, now.acquired);
    add("released", "Keys released in time.", true, now.released);
    add("lost", "Keys lost without a successful release.", true, now.lost);
    add("handler_failures", "Calls of handlers that have failed.", true, now.failed);
    for (const std::string& name : now.waiting_for) {
      add("waiting_for", "1 for each member that a move is waiting for.", false, 1);
      all.back().labels.emplace_back("member", name);
    }
  }

  cluster& cluster_;
  const ownership_handlers handlers_;
  const std::shared_ptr<link> link_{new link{.mutex = {}, .engine = this}};
  std::atomic<std::uint64_t> failed_{0};
  thread_pool workers_;
  thread_pool lose_workers_;  ///< Apart, so that `lose` never waits for another key's slow handler.

  // Guarded by the node's lock.
  std::unordered_map<call_id, callback> calls_;
  call_id last_call_ = 0;
  keeper keeper_;
  no_entries store_;

  engine node_;
  lifering::listener collector_;
};

}  // namespace lifering::shards::detail

namespace lifering {

const std::string& tenure::key() const noexcept {
  return held_->key;
}

bool tenure::valid() const noexcept {
  return held_->valid(shards::detail::clock_now());
}

std::any& tenure::state() const noexcept {
  return held_->state;
}

guard::~guard() {
  if (tenure_.held_) --tenure_.held_->guards;
}

std::optional<problem> ownership_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("lease", lease, 100ms, 1min);
  if (!check.result()) check.merge(shards::detail::node_options_of(*this).validate());
  check.range("release_timeout", release_timeout, 1ms, 1h);
  check.zero_or_range("idle_timeout", idle_timeout, 10ms, std::chrono::years{1});
  check.range("threads_max", threads_max, 1, 10'000);
  return check.result();
}

std::string to_string(const ownership_options& settings) {
  return base::quoted(settings.name) + " with 2^" + std::to_string(settings.shard_bits) +
         " shards and a lease of " + base::to_text(settings.lease);
}

std::string to_string(const ownership_status& state) {
  return std::string{state.serving ? "serving" : "not serving"} + " as one of " +
         std::to_string(state.members) + " members, " + std::to_string(state.active_keys) +
         " active keys, " + std::to_string(state.shards_moving) + " shards moving" +
         (state.waiting_for.empty() ? "" : ", waiting for " + base::name_list(state.waiting_for));
}

ownership::ownership(cluster& members, ownership_handlers handlers, ownership_options settings)
    : executor_(get_executor(members)) {
  throw_if(settings.validate());
  engine_ =
      std::make_unique<shards::detail::ownership_engine>(members, std::move(handlers), settings);
}

// Handlers that run during the engine's destructor may still call this object.
ownership::~ownership() {
  delete engine_.get();
  static_cast<void>(engine_.release());
}

void ownership::check_key(std::string_view key) {
  shards::detail::check_request(key);
}

void ownership::start_enter(std::string_view key, std::chrono::milliseconds timeout,
                            callback done) {
  if (guard entered = engine_->try_enter(key)) return done({{}, {.guard = std::move(entered)}});
  engine_->enter(key, timeout, std::move(done));
}

result<entry> ownership::enter(std::string_view key, std::chrono::milliseconds timeout) {
  check_key(key);
  if (guard entered = engine_->try_enter(key)) return {{}, {.guard = std::move(entered)}};
  const auto promise = std::make_shared<std::promise<result<entry>>>();
  auto outcome = promise->get_future();
  engine_->enter(key, timeout,
                 [promise](result<entry> entered) { promise->set_value(std::move(entered)); });
  return outcome.get();
}

void ownership::keep_active(std::string_view key) {
  check_key(key);
  engine_->set_kept(key, true);
}

void ownership::deactivate(std::string_view key) {
  check_key(key);
  engine_->set_kept(key, false);
}

result<> ownership::wait_balanced(std::chrono::milliseconds timeout) {
  return engine_->node().wait_until(shards::detail::engine::goal::balanced, timeout);
}

result<> ownership::force_quorum(std::chrono::milliseconds timeout) {
  engine_->node().obey(service_command::force_quorum);
  return wait_balanced(timeout);
}

ownership_status ownership::status() const {
  return engine_->status();
}

}  // namespace lifering
