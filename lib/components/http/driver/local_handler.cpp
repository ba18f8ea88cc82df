#include "http/driver/local_handler.hpp"

#include <atomic>

#include "base/run_catching.hpp"
#include "http/wire/response.hpp"

namespace lifering {
namespace http_detail {

/// What the copies of an http_call share.
class open_call {
 public:
  open_call(std::shared_ptr<const http_request> given, const std::string& given_key,
            local_handler& handler, std::shared_ptr<call_slot> slot)
      : request(std::move(given)),
        key(given_key),
        handler_(&handler),
        router_(handler.loop_.remote()),
        slot_(std::move(slot)) {}

  ~open_call() {
    if (has_ended_) return;
    // Without memory for this, the call times out.
    static_cast<void>(base::run_catching([this] {
      on_router([](local_handler& handler, call_slot& slot) {
        if (!slot.has_ended) handler.fail(slot, "it has dropped the call without a response");
      });
    }));
  }

  static http_call wrap(std::shared_ptr<open_call> state) noexcept {
    return http_call(std::move(state));
  }

  void end(http_response* response) {
    if (has_ended_.exchange(true)) return;
    if (runs_inline()) return handler_->finish(*slot_, response);
    auto kept = response != nullptr ? std::optional(std::move(*response)) : std::nullopt;
    on_router([kept = std::move(kept)](local_handler& handler, call_slot& slot) mutable {
      handler.finish(slot, kept ? &*kept : nullptr);
    });
  }

  void run(std::function<void()> work) {
    on_router([work = std::move(work)](local_handler& handler, call_slot& slot) {
      slot.is_canceled ? handler.finish(slot, nullptr) : handler.guard(slot, work);
    });
  }

  bool runs_inline() const noexcept { return router_.is_on_loop(); }
  void on_cancel(std::function<void()> cancel) { slot_->on_cancel = std::move(cancel); }

  const std::shared_ptr<const http_request> request;
  const std::string key;

 private:
  /// Calls `work(handler, slot)` on the router's thread, unless that has ended.
  void on_router(auto work) {
    if (runs_inline()) return work(*handler_, *slot_);
    router_.post([handler = handler_, slot = slot_, work = std::move(work)] mutable {
      work(*handler, *slot);
    });
  }

  local_handler* const handler_;  ///< Valid only on the router's thread.
  const event_loop::sender router_;
  const std::shared_ptr<call_slot> slot_;
  std::atomic<bool> has_ended_{false};
};

local_handler::awaited_call::awaited_call(local_handler& owner,
                                          std::shared_ptr<const http_request> request,
                                          const std::string& key, wakeup& user) {
  const http_call call =
      open_call::wrap(std::make_shared<open_call>(std::move(request), key, owner, slot_));
  owner.owes_response_ = true;
  owner.guard(*slot_, [&] { owner.options_.handler(call); });
  slot_->user = &user;
}

local_handler::awaited_call::~awaited_call() {
  slot_->user = nullptr;
  cancel();
}

void local_handler::awaited_call::cancel() {
  slot_->is_canceled = true;
  if (const auto cancel = std::exchange(slot_->on_cancel, nullptr)) cancel();
}

local_handler::local_handler(event_loop& loop, const http_options& options, hang_detector& hangs,
                             wakeup& maintainer, std::function<void(const std::string&)> warn)
    : loop_(loop),
      options_(options),
      hangs_(hangs),
      maintainer_(maintainer),
      warn_(std::move(warn)) {
  hangs_.on_response();
}

void local_handler::guard(call_slot& slot, const std::function<void()>& work) {
  if (const result<> ran = base::run_catching(work); !ran)
    fail(slot, "it has thrown: " + ran.message());
}

void local_handler::fail(call_slot& slot, const std::string& cause) {
  if (!slot.is_canceled) warn_(cause);
  http_response response{.status = 500, .body = "the handler has failed\n"};
  finish(slot, &response);
}

void local_handler::finish(call_slot& slot, http_response* response) {
  if (slot.has_ended) return;
  if (response != nullptr) {
    if (const std::string defect = find_defect(*response); !defect.empty())
      return fail(slot, "its response is invalid: " + defect);
    slot.response = to_message(std::move(*response));
  }
  slot.has_ended = true;
  owes_response_ = false;
  hangs_.on_response();
  if (slot.user != nullptr) slot.user->notify();
}

/// One key may wait for long while nothing else happens, so only a probe shows that the handler is
/// hung.
void local_handler::maintain() {
  hangs_.advance(loop_.now(), /*is_excused=*/!owes_response_);
  if (probe_ && ((*probe_)->has_ended || loop_.now() >= probe_deadline_)) probe_.reset();
  if (probe_ || !hangs_.needs_probe()) return;
  probe_deadline_ = loop_.now() + hangs_.probe_timeout();
  const http_request probe{.method = "OPTIONS",
                           .target = "/",
                           .headers = {{"User-Agent", "lifering-probe"}},
                           .body = {}};
  probe_.emplace(*this, std::make_shared<http_request>(probe), "", maintainer_);
}

void call_access::run(const http_call& call, std::function<void()> work) {
  call.state_->run(std::move(work));
}

bool call_access::runs_inline(const http_call& call) noexcept {
  return call.state_->runs_inline();
}

void call_access::on_cancel(const http_call& call, std::function<void()> cancel) {
  call.state_->on_cancel(std::move(cancel));
}

void call_access::reject(const http_call& call, int status, const std::string& cause) {
  message made = response_for({status, cause});
  call.respond({status, std::move(made.headers), std::move(made.body)});
}

}  // namespace http_detail

const http_request& http_call::request() const noexcept {
  return *state_->request;
}

const std::string& http_call::key() const noexcept {
  return state_->key;
}

void http_call::respond(http_response response) const {
  state_->end(&response);
}

void http_call::route_again() const {
  state_->end(nullptr);
}

}  // namespace lifering
