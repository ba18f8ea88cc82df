#include "handoff/driver/channels.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {
namespace {

constexpr wire::channel_protocol link_protocol{.magic = "lifering-handoff",
                                               .name = "handoff",
                                               .version = 1,
                                               .oldest_version = 1,
                                               .oldest_reader = 1,
                                               .max_frame = 2 * max_object_size + (1 << 20)};

/// One read() takes at most this much from a connection, so that it delays the others only briefly.
constexpr std::size_t max_read = 256 << 10;
constexpr std::ptrdiff_t max_unproven = 256;

/// Frees the memory of a buffer that a move has enlarged.
void clear(std::string& buffer) {
  buffer.capacity() > 4 * max_read ? std::string().swap(buffer) : buffer.clear();
}

}  // namespace

channels::channel::channel(std::shared_ptr<net::lent_stream> lent,
                           const std::shared_ptr<const keyring>& keys, bool dials)
    : stream(std::move(lent)), frames(link_protocol, keys, dials, ""), is_dialed(dials) {}

channels::channels(machine& user, std::shared_ptr<const keyring> keys)
    : machine_(user), keys_(std::move(keys)) {}

channels::channel& channels::add(std::uint64_t id, std::shared_ptr<net::lent_stream> stream,
                                 bool dials) {
  stream->notify([this] { poller_->interrupt(); });
  return channels_.try_emplace(id, std::move(stream), keys_, dials).first->second;
}

void channels::add_dialed(std::uint64_t id, std::shared_ptr<net::lent_stream> stream,
                          std::uint64_t tag) {
  add(id, std::move(stream), /*dials=*/true)
      .frames.output()
      .insert(0, net::lent_stream::preamble(tag));
  poller_->interrupt();  // It may have connected already.
}

void channels::add_accepted(std::shared_ptr<net::lent_stream> stream) {
  const auto is_unproven = [](const channel& each) { return !each.is_dialed && !each.has_hello; };
  auto excess = std::ranges::count_if(channels_, is_unproven,
                                      [](auto& each) -> auto& { return each.second; }) -
                max_unproven;
  end_if([&](std::uint64_t, const channel& each) { return is_unproven(each) && excess-- >= 0; });
  add(machine_.on_accepted(), std::move(stream), /*dials=*/false);
}

void channels::send(std::uint64_t id, std::string frame) {
  const auto found = channels_.find(id);
  if (found == channels_.end()) return;
  channel& to = found->second;
  to.has_hello ? to.frames.send(frame) : to.early_frames.push_back(std::move(frame));
}

void channels::close(std::uint64_t id) {
  const auto ended = channels_.extract(id);
  if (!ended) return;
  // Closing the socket is not enough while a child process that has yet to call exec() has it too.
  if (ended.mapped().watched != 0)
    poller_->control(EPOLL_CTL_DEL, ended.mapped().stream->descriptor(), 0, id);
  ended.mapped().stream->close();
}

void channels::close_all() {
  while (!channels_.empty())
    close(channels_.begin()->first);
}

bool channels::end_if(auto fails) {
  const std::size_t before = channels_.size();
  for (auto next = channels_.begin(); next != channels_.end();) {
    auto& [id, each] = *next++;
    if (!fails(id, each)) continue;
    machine_.on_closed(id);
    close(std::uint64_t{id});
  }
  return channels_.size() < before;
}

void channels::read() {
  end_if([this](std::uint64_t id, channel& each) { return each.is_readable && !read(id, each); });
}

bool channels::read(std::uint64_t id, channel& from) {
  std::string& input = from.input;
  const std::size_t before = input.size();
  std::optional<std::size_t> size;
  input.resize_and_overwrite(before + from.read_size, [&](char* all, std::size_t) {
    size = from.stream->read({all + before, from.read_size});
    return before + size.value_or(0);
  });
  from.is_readable = from.watched == 0;
  if (size.value_or(0) == 0) return size.has_value();
  if (size == from.read_size && from.has_hello)
    from.read_size = std::min(4 * from.read_size, max_read);

  std::span<char> rest(input);
  while (const auto frame = from.frames.receive(rest)) {
    if (std::exchange(from.has_hello, true)) machine_.on_frame(id, *frame);
    for (const std::string& each : std::exchange(from.early_frames, {}))
      from.frames.send(each);
  }
  rest.empty() ? clear(input) : void(input.erase(0, input.size() - rest.size()));
  if (!input.empty()) machine_.on_progress(id);
  return static_cast<bool>(from.frames.status());
}

bool channels::write() {
  return !end_if([this](std::uint64_t id, channel& each) { return !write(id, each); });
}

bool channels::write(std::uint64_t id, channel& to) {
  std::string& output = to.frames.output();
  const int socket = to.watched == 0 || !output.empty() ? to.stream->descriptor() : -1;
  if (!output.empty()) {
    const auto size = to.stream->write(std::string_view(output).substr(to.written));
    if (!size) return false;
    to.written += *size;
    if (to.written == output.size()) clear(output), to.written = 0;
    if (to.written > output.size() / 2) output.erase(0, std::exchange(to.written, 0));
  }
  const std::uint32_t wanted = EPOLLIN | (output.empty() ? 0U : EPOLLOUT);
  if (socket < 0 || wanted == to.watched) return true;
  const int operation = std::exchange(to.watched, wanted) == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
  return poller_->control(operation, socket, wanted, id) == 0;
}

void channels::check_keys() {
  end_if([](std::uint64_t, const channel& each) { return !each.frames.encryption_is_current(); });
}

void channels::wait(base::time_point deadline) {
  for (const ::epoll_event& each : poller_->wait(deadline)) {
    const auto found = channels_.find(std::uint64_t{each.data.u64});
    if (found != channels_.end() && each.events != EPOLLOUT) found->second.is_readable = true;
  }
}

}  // namespace lifering::handoff_detail
