#include "server.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <asio/packaged_task.hpp>
#include <asio/post.hpp>
#include <ctime>
#include <future>
#include <lifering/detail/extension.hpp>

#include "net/sockets/listening.hpp"
#include "session.hpp"

namespace memcache {
namespace {

/// Clients get at least the resources that go with this much memory for entries.
constexpr std::size_t memory_floor = 16 * worker::memory_min;
/// However busy these clients are, the node still answers its peers in time.
constexpr std::size_t node_clients_max = 128;

/// Raises the process's limit of descriptors as far as it may, and returns the clients' share. The
/// rest is for other instances, gossip and the control address.
std::size_t descriptors_for_clients() {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  const rlimit raised{files.rlim_max, files.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  const auto limit = static_cast<std::size_t>(std::min<rlim_t>(files.rlim_cur, SIZE_MAX));
  return limit - std::min<std::size_t>(limit / 2, 2048);
}

void add_figure(std::string& text, std::string_view name, auto value) {
  text.append(name).append(" ").append(std::to_string(value)).append("\n");
}

}  // namespace

server::server(const lifering::endpoint& at, unsigned threads, const lifering::cluster& cluster,
               lifering::cache_detail::node_shell& node)
    : node_(node),
      memory_(node.settings().memory),
      port_(at.port),
      clients_max_(std::min(descriptors_for_clients(),
                            std::max(memory_, memory_floor) / 4 / session::own_memory)),
      threads_(
          std::min<std::size_t>(threads, std::max(memory_, memory_floor) / 8 / worker::memory_min)),
      own_threads_(std::max<std::size_t>(threads_ - 1, 1)),
      acceptor_(own_threads_[0].io),
      accept_timer_(own_threads_[0].io),
      flush_timer_(own_threads_[0].io) {
  lifering::endpoint bound;
  lifering::throw_if(lifering::net::open_port({at, SOCK_STREAM, "--clients"}, acceptor_, bound));
  const std::size_t to_lend = std::max(memory_, memory_floor) / 8 / (own_threads_.size() + 1);
  workers_.emplace_back(node.io(), to_lend);
  for (own_thread& each : own_threads_) {
    workers_.emplace_back(each.io, to_lend);
    each.thread = std::jthread([&each](const std::stop_token& stop) {
      const std::stop_callback on_error(stop, [&each] { each.io.stop(); });
      each.io.run();
    });
  }
  lifering::extension(cluster).attach(*this);
}

void server::add_metrics(std::vector<lifering::metric>& all) {
  const auto retrievals = [this](outcome result) {
    std::uint64_t total = 0;
    for (const worker& each : workers_)
      total += each.counted(verb::get, result) + each.counted(verb::gat, result);
    return static_cast<double>(total);
  };
  all.push_back(
      {"cache_hits", "Retrievals that found their key.", {}, true, retrievals(outcome::done)});
  all.push_back(
      {"cache_misses", "Retrievals that didn't.", {}, true, retrievals(outcome::not_found)});
  all.push_back(
      {"cache_clients", "Open connections of clients.", {}, false, static_cast<double>(clients())});
}

void server::start() {
  acceptor_.listen();
  asio::post(acceptor_.get_executor(), [this] { accept(); });
}

server::~server() {
  if (!has_left_) static_cast<void>(leave({}));
}

lifering::result<> server::leave(std::chrono::milliseconds timeout) {
  has_left_ = true;
  lifering::extension(node_.member()).detach(*this);
  asio::post(acceptor_.get_executor(), std::packaged_task<void()>([this] {
               acceptor_.close();
               flush_timer_.cancel();
             }))
      .get();
  for (worker& each : workers_) {
    asio::post(each.io, [&each] {
      for (session* client : std::set(each.sessions))
        client->shut_down();
    });
  }
  while (clients() != 0)
    std::this_thread::sleep_for(std::chrono::milliseconds{1});
  for (own_thread& each : own_threads_) {
    each.work.reset();
    each.thread.join();
  }
  // Nobody else knows of a delayed flush, and early is better than never.
  if (flush_pending_) {
    const auto cleared = std::make_shared<std::promise<void>>();
    node_.clear({}, [cleared](const lifering::result<>&) { cleared->set_value(); });
    cleared->get_future().wait();
  }
  return node_.leave(timeout);
}

std::size_t server::clients() const {
  std::size_t total = 0;
  for (const worker& each : workers_)
    total += each.clients;
  return total;
}

worker& server::next_home() {
  if (workers_[0].clients < node_clients_max) return workers_[accepted_ % threads_];
  return workers_[1 + accepted_ % own_threads_.size()];
}

void server::accept() {
  worker& home = next_home();
  acceptor_.async_accept(home.io, [this, &home](std::error_code error, client_socket socket) {
    if (!acceptor_.is_open()) return;
    if (error) {  // Most likely out of descriptors.
      accept_timer_.expires_after(std::chrono::milliseconds{50});
      return accept_timer_.async_wait([this](std::error_code) { accept(); });
    }
    if (clients() >= clients_max_) {
      ++rejected_;
      // A new socket has room for this, so the write doesn't block.
      socket.write_some(asio::buffer(std::string_view("ERROR Too many open connections\r\n")),
                        error);
    } else {
      ++home.clients;
      ++accepted_;
      asio::post(home.io, [this, &home, client = std::move(socket)]() mutable {
        std::make_shared<session>(std::move(client), *this, home)->proceed();
      });
    }
    accept();
  });
}

void server::schedule_flush(std::chrono::seconds delay) {
  asio::post(flush_timer_.get_executor(), [this, delay] {
    flush_timer_.expires_after(delay);
    flush_pending_ = delay.count() != 0;
    if (!flush_pending_ || !acceptor_.is_open()) return;
    flush_timer_.async_wait([this](std::error_code canceled) {
      if (canceled) return;
      flush_pending_ = false;
      node_.clear({}, posted_to(own_threads_[0].io.get_executor(),
                                [this](const lifering::result<>& cleared) {
                                  if (!cleared) schedule_flush(std::chrono::seconds{1});
                                }));
    });
  });
}

std::optional<std::string> server::stats(std::string_view group) const {
  if (group.empty()) return general_stats();
  if (group == "items" || group == "slabs") return "";  // There are no slab classes.
  if (group != "settings") return std::nullopt;
  std::string text = "evictions on\ncas_enabled yes\nbinding_protocol auto-negotiate\n";
  add_figure(text, "maxbytes", memory_);
  add_figure(text, "maxconns", clients_max_);
  add_figure(text, "tcpport", port_);
  add_figure(text, "udpport", 0);
  add_figure(text, "num_threads", threads_);
  add_figure(text, "item_size_max", item_max);
  return text;
}

std::string server::general_stats() const {
  std::string text = "version " + std::string(protocol_version) + '\n';
  const auto add = [&](std::string_view name, auto value) { add_figure(text, name, value); };
  const auto sum = [this](auto... which) {
    std::uint64_t total = 0;
    for (const worker& each : workers_)
      total += each.counted(which...);
    return total;
  };
  add("pid", ::getpid());
  add("uptime", (std::chrono::steady_clock::now() - started_) / std::chrono::seconds{1});
  add("time", std::time(nullptr));
  add("threads", threads_);
  add("max_connections", clients_max_);
  add("curr_connections", clients());
  add("total_connections", accepted_.load());
  add("rejected_connections", rejected_.load());

  add("cmd_get", sum(verb::get) + sum(verb::gat));
  add("cmd_set", sum(verb::set) + sum(verb::add) + sum(verb::replace) + sum(verb::append) +
                     sum(verb::prepend) + sum(verb::cas));
  add("cmd_touch", sum(verb::touch));
  add("cmd_flush", sum(verb::flush));
  const auto add_hits_and_misses = [&](const std::string& name, auto... verbs) {
    add(name + "_hits", (sum(verbs, outcome::done) + ...));
    add(name + "_misses", (sum(verbs, outcome::not_found) + ...));
  };
  add_hits_and_misses("get", verb::get, verb::gat);
  add_hits_and_misses("delete", verb::erase);
  add_hits_and_misses("incr", verb::incr);
  add_hits_and_misses("decr", verb::decr);
  add_hits_and_misses("touch", verb::touch);
  add_hits_and_misses("cas", verb::cas);
  add("cas_badval", sum(verb::cas, outcome::exists));

  const auto state = node_.stats();
  add("curr_items", state.entries);
  add("bytes", state.bytes);
  add("limit_maxbytes", memory_);
  add("evictions", state.evictions);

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
  return text;
}

}  // namespace memcache
