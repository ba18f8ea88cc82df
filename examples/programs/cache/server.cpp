#include "server.hpp"

#include <unistd.h>

#include <asio/bind_executor.hpp>
#include <asio/post.hpp>
#include <ctime>

#include "session.hpp"

namespace memcache {

server::server(const lifering::endpoint& at, unsigned threads, lifering::shards::node& node,
               const lifering::shards::memory_store& items, std::size_t memory)
    : node_(node),
      items_(items),
      memory_(memory),
      workers_(threads),
      acceptor_(workers_[0].io),
      accept_timer_(workers_[0].io),
      flush_timer_(workers_[0].io) {
  asio::ip::tcp::endpoint local(asio::ip::address_v6(at.bytes, at.scope), at.port);
  if (at.is_v4()) local.address(make_address_v4(asio::ip::v4_mapped, local.address().to_v6()));
  acceptor_.open(local.protocol());
  acceptor_.set_option(asio::socket_base::reuse_address(true));
  if (std::error_code error; acceptor_.bind(local, error), error) {
    throw std::system_error(error, "can't listen for clients on " + at.to_string());
  }
}

void server::start() {
  acceptor_.listen();
  accept();
  for (worker& each : workers_)
    each.thread = std::jthread([&each] { each.io.run(); });
}

server::~server() {
  asio::post(workers_[0].io, [this] {
    acceptor_.close();
    flush_timer_.cancel();
    for (worker& each : workers_) {
      asio::post(each.io, [&each] {
        for (session* client : std::set(each.sessions))
          client->shut_down();
        each.work.reset();
      });
    }
  });
  for (worker& each : workers_)
    each.thread = {};
  // Nobody else knows of a delayed flush, and early is better than never.
  if (flush_pending_) static_cast<void>(node_.clear());
}

void server::accept() {
  worker& home = workers_[accepted_++ % workers_.size()];
  acceptor_.async_accept(home.io, [this, &home](std::error_code error, client_socket socket) {
    if (!acceptor_.is_open()) return;
    if (error) {  // Most likely out of descriptors.
      accept_timer_.expires_after(std::chrono::milliseconds{50});
      return accept_timer_.async_wait([this](std::error_code) { accept(); });
    }
    if (sum(&worker::connections) < clients_max) {
      asio::post(home.io, [this, &home, client = std::move(socket)]() mutable {
        std::make_shared<session>(std::move(client), *this, home)->proceed();
      });
    }
    accept();
  });
}

void server::schedule_flush(std::chrono::seconds delay) {
  asio::post(workers_[0].io, [this, delay] {
    flush_timer_.expires_after(delay);
    flush_pending_ = delay.count() != 0;
    if (!flush_pending_ || !acceptor_.is_open()) return;
    flush_timer_.async_wait([this](std::error_code canceled) {
      if (canceled) return;
      flush_pending_ = false;
      node_.async_clear(
          asio::bind_executor(workers_[0].io, [this](const lifering::result<>& cleared) {
            if (!cleared) schedule_flush(std::chrono::seconds{1});
          }));
    });
  });
}

std::uint64_t server::sum(worker::counter worker::*which) const {
  std::uint64_t total = 0;
  for (const worker& each : workers_)
    total += each.*which;
  return total;
}

std::string server::stats() const {
  std::string text = "STAT version " + std::string(protocol_version) + "\r\n";
  const auto add = [&](const char* name, auto value) {
    text.append("STAT ").append(name).append(" ").append(std::to_string(value)).append("\r\n");
  };
  add("pid", ::getpid());
  add("uptime", (std::chrono::steady_clock::now() - started_) / std::chrono::seconds{1});
  add("time", std::time(nullptr));
  add("threads", workers_.size());
  add("curr_connections", sum(&worker::connections));
  add("total_connections", sum(&worker::total_connections));
  add("cmd_get", sum(&worker::hits) + sum(&worker::misses));
  add("cmd_set", sum(&worker::sets));
  add("get_hits", sum(&worker::hits));
  add("get_misses", sum(&worker::misses));

  const auto used = items_.used();
  add("curr_items", used.entries);
  add("bytes", used.bytes);
  add("limit_maxbytes", memory_);
  add("evictions", used.evictions);

  const auto state = node_.stats();
  add("serving", state.serving);
  add("balanced", state.balanced);
  add("nodes", state.nodes);
  add("shards_owned", state.shards_owned);
  add("shards_held", state.shards_held);
  add("shards_moving", state.shards_moving);
  add("shards_lost", state.shards_lost);
  add("entries_sent", state.entries_sent);
  add("entries_received", state.entries_received);
  add("forwarded", state.forwarded);
  add("redirected", state.redirected);
  add("shared_reads", state.shared_reads);
  add("backup_reads", state.backup_reads);
  add("failed", state.failed);
  add("resets", state.resets);
  return text + "END\r\n";
}

}  // namespace memcache
