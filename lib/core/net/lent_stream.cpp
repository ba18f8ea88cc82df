#include "net/lent_stream.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "base/bytes.hpp"

namespace lifering::net {
namespace {

std::optional<std::size_t> bytes_moved(ssize_t returned) {
  if (returned > 0) return static_cast<std::size_t>(returned);
  if (returned < 0 && (errno == EAGAIN || errno == EINTR)) return 0;
  return std::nullopt;
}

}  // namespace

std::string lent_stream::preamble(std::uint64_t tag) {
  std::string bytes(magic);
  base::append_little_endian(bytes, tag, sizeof tag);
  return bytes;
}

std::uint64_t lent_stream::tag_in(std::string_view preamble) {
  return base::read_little_endian(preamble.substr(magic.size(), sizeof(std::uint64_t)));
}

lent_stream::~lent_stream() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

// The component's thread.

void lent_stream::notify(std::function<void()> wake) {
  const base::unique_lock lock(mutex_);
  wake_ = std::move(wake);
}

int lent_stream::descriptor() const {
  const base::unique_lock lock(mutex_);
  return descriptor_;
}

std::optional<std::size_t> lent_stream::read(std::span<char> into) {
  const base::unique_lock lock(mutex_);
  if (!inbound_.empty()) {
    if (inbound_.size() >= max_buffered) request_pump();
    const std::size_t size = inbound_.copy(into.data(), into.size());
    inbound_.erase(0, size);
    wake_();
    return size;
  }
  if (descriptor_ >= 0)
    return bytes_moved(::recv(descriptor_, into.data(), into.size(), MSG_DONTWAIT));
  return has_ended_ ? std::nullopt : std::optional<std::size_t>(0);
}

std::optional<std::size_t> lent_stream::write(std::string_view bytes) {
  const base::unique_lock lock(mutex_);
  if (descriptor_ >= 0)
    return bytes_moved(
        ::send(descriptor_, bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL));
  if (has_ended_) return std::nullopt;
  if (!is_relayed_ || outbound_.size() >= max_buffered) return 0;
  if (outbound_.empty()) request_pump();
  bytes = bytes.substr(0, max_buffered);
  outbound_ += bytes;
  return bytes.size();
}

void lent_stream::close() {
  const base::unique_lock lock(mutex_);
  has_ended_ = true;
  wake_ = [] {};
  if (descriptor_ >= 0) ::close(std::exchange(descriptor_, -1));
  if (post_) post_([self = shared_from_this()] { self->end(); });
}

void lent_stream::request_pump() {
  if (post_) post_([self = shared_from_this()] { self->pump(); });
}

// The strand.

void lent_stream::adopt(std::unique_ptr<connection> accepted, std::string received, poster post) {
  connection_ = std::move(accepted);
  base::unique_lock lock(mutex_);
  inbound_ = std::move(received);
  post_ = std::move(post);
  lock.unlock();
  connected({});
}

void lent_stream::dial(std::unique_ptr<connection> made, poster post) {
  connection_ = std::move(made);
  base::unique_lock lock(mutex_);
  post_ = std::move(post);
  const bool is_wanted = connection_ && !has_ended_;
  lock.unlock();
  is_wanted ? connection_->connect(shared_from_this()) : end();
}

void lent_stream::end() {
  // Asio's objects must not outlive their context, as this one may. We may be inside one of its
  // calls.
  const std::shared_ptr<connection> ended = std::move(connection_);
  if (ended) ended->close();
  const base::unique_lock lock(mutex_);
  has_ended_ = true;
  if (post_) std::exchange(post_, nullptr)([ended] {});
  wake_();
}

void lent_stream::connected(std::error_code error) {
  base::unique_lock lock(mutex_);
  if (!error && !has_ended_) {
    descriptor_ = connection_->release_socket();
    is_relayed_ = descriptor_ < 0;
    wake_();
  }
  const bool is_relayed = is_relayed_;
  lock.unlock();
  is_relayed ? pump() : end();
}

void lent_stream::pump() {
  base::unique_lock lock(mutex_);
  if (has_ended_ || !is_relayed_) return;
  const bool reads = inbound_.size() < max_buffered && !std::exchange(is_reading_, true);
  const bool writes = writing_.empty() && !outbound_.empty();
  if (writes) writing_.swap(outbound_);
  if (writing_.size() >= max_buffered) wake_();
  lock.unlock();
  // A transport allocates for each read, so an idle link's are small.
  if (reading_.empty()) reading_.resize(4 << 10);
  if (reads) connection_->read_some(reading_, shared_from_this());
  if (writes)
    connection_->write({reinterpret_cast<const std::uint8_t*>(writing_.data()), writing_.size()},
                       shared_from_this());
}

void lent_stream::read_completed(std::error_code error, std::size_t size) {
  base::unique_lock lock(mutex_);
  inbound_.append(reinterpret_cast<const char*>(reading_.data()), size);
  wake_();
  lock.unlock();
  is_reading_ = false;
  reading_.resize(size == reading_.size() ? max_buffered / 4 : 0);
  error ? end() : pump();
}

void lent_stream::write_completed(std::error_code error, std::size_t /*size*/) {
  writing_.clear();
  error ? end() : pump();
}

}  // namespace lifering::net
