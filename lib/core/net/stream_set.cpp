#include "net/stream_set.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"
#include "net/address.hpp"
#include "net/datagram_pool.hpp"

namespace lifering::net {

stream_set::stream_set(io::executor executor, settings limits, carrier& network,
                       pending_operations& pending, stream_handler& handler, counters& count)
    : executor_(std::move(executor)),
      settings_(limits),
      carrier_(network),
      pending_(pending),
      handler_(handler),
      count_(count) {}

stream& stream_set::open(swim::stream_id id, const endpoint& to, base::duration deadline) {
  LIFERING_CHECK(!swim::is_accepted(id) && !streams_.contains(id));
  std::unique_ptr<connection> made;
  std::error_code error = errc::busy;
  if (streams_.size() < settings_.max_streams) {
    made = carrier_.make_connection(to, error);
  } else {
    ++count_.streams_rejected_limit;
  }
  const auto added = std::make_shared<stream>(*this, id, std::move(made), to);
  streams_.emplace(id, added);
  if (error) {
    added->fail_later(error);
  } else {
    added->set_deadline(deadline);
    added->connect();
  }
  return *added;
}

void stream_set::accept(std::unique_ptr<connection> made, const endpoint& from) {
  const auto source = host_of(from);
  const std::size_t max = settings_.max_streams;
  const bool is_full = accepted_count_ >= max * 3 / 4 || streams_.size() >= max;
  if (is_full || (accepted_count_ >= max * 5 / 8 && !handler_.has_member_at(source))) {
    ++count_.streams_rejected_limit;
    return;
  }
  const auto known = accepted_from_.find(source);
  if (known != accepted_from_.end() && known->second >= settings_.max_per_source) {
    ++count_.streams_rejected_source;
    return;
  }
  ++accepted_from_[source];
  const auto id = swim::stream_id{swim::accepted_stream_bit | ++last_accepted_id_};
  const auto added = std::make_shared<stream>(*this, id, std::move(made), from);
  streams_.emplace(id, added);
  ++accepted_count_;
  ++count_.streams_accepted;
  added->set_deadline(settings_.incoming_timeout);
  handler_.stream_accepted(id, from);
  handler_.batch_ended();
  added->start();
}

void stream_set::keep(stream& incoming) {
  // The sender closes an idle connection first, so that no datagram is lost. Our deadline is for a
  // sender whose host has become unreachable.
  constexpr auto idle_timeout = datagram_pool::idle_timeout;
  if (!incoming.is_kept_ ||
      incoming.deadline_.expiry() < io::timer::clock_type::now() + idle_timeout)
    incoming.set_deadline(2 * idle_timeout);
  if (std::exchange(incoming.is_kept_, true)) return;
  const endpoint& source = incoming.datagram_source().value();
  auto replaced = kept_.find(source);
  if (replaced == kept_.end() && kept_.size() == datagram_pool::max_connections) {
    replaced = std::ranges::min_element(
        kept_, {}, [](const auto& each) { return each.second->deadline_.expiry(); });
  }
  if (replaced != kept_.end()) std::shared_ptr(replaced->second)->abort();
  kept_.emplace(source, incoming.shared_from_this());
  incoming_stream_ended(incoming.peer());
  streams_.erase(incoming.id());
}

void stream_set::hold(swim::stream_id id) {
  auto found = streams_.extract(id);
  if (!found) return;
  stream& watch = *watches_.insert(std::move(found)).position->second;
  if (swim::is_accepted(id)) incoming_stream_ended(watch.peer());
  watch.is_watch_ = true;
  watch.deadline_.cancel();
  watch.connection_->keep_alive();
}

std::shared_ptr<stream> stream_set::find(swim::stream_id id) const {
  const auto& all = watches_.contains(id) ? watches_ : streams_;
  const auto found = all.find(id);
  return found == all.end() ? nullptr : found->second;
}

void stream_set::incoming_stream_ended(const endpoint& from) {
  --accepted_count_;
  const auto known = accepted_from_.find(host_of(from));
  LIFERING_CHECK(known != accepted_from_.end());
  if (--known->second == 0) accepted_from_.erase(known);
}

void stream_set::stop() {
  while (!streams_.empty()) {
    const auto ending = streams_.begin()->second;
    ending->abort();
  }
  while (!kept_.empty())
    std::shared_ptr(kept_.begin()->second)->abort();
  while (!watches_.empty())
    std::shared_ptr(watches_.begin()->second)->abort();
}

}  // namespace lifering::net
