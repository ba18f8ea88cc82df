// The HTTP server behind `options::control`.
//
// One thread runs the event loop of libmicrohttpd, and handles GET /ready and /ring/table itself.
// All requests for /metrics share two worker threads, and every other request has a dedicated one.
// A connection that waits for a worker, for the next event of /events or for the next table is
// suspended, and does not occupy the event loop. So /ready is served however many clients are
// idle, slow or streaming, and however long the application's collectors of metrics take.
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <functional>
#include <list>
#include <map>
#include <thread>
#include <tuple>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "base/system/descriptor.hpp"
#include "base/system/sockets.hpp"
#include "base/threads/thread.hpp"
#include "control/routes.hpp"
#include "control/server/listening_socket.hpp"
#include "control/server/member_access.hpp"
#include "control/server/microhttpd_adapter.hpp"

namespace lifering::control {
namespace {

/// The limit of open connections is this number plus the connections that are reserved for clients
/// of /ring/table (see table_clients_allowed()). At the limit, each new connection closes the one
/// that has been idle for longest.
constexpr std::size_t max_ordinary_connections = 384;
/// By this many, the number of connections may exceed its limit. A connection that we have closed
/// still counts until libmicrohttpd releases it, in the next iteration of the event loop.
constexpr std::size_t max_closing = 64;
/// The most requests that run on worker threads, and the most open streams of /events. Requests
/// beyond these limits get status 503.
constexpr std::size_t max_workers = 160;
constexpr std::size_t max_streams = 128;
/// The most workers for requests that only read. The others are kept for the operator's changes,
/// and so are some of the 128 queries that a member may have in progress.
constexpr std::size_t max_readers = 96;
static_assert(max_workers + max_streams + max_closing < max_ordinary_connections,
              "the connection limits must leave room for a readiness probe");

/// Returns how many clients may wait for or download /ring/table at the same time. Each needs a
/// file descriptor, so the limit is chosen to leave half of the process's descriptors to the
/// application.
std::size_t table_clients_allowed() {
  constexpr rlim_t lower_limit = 32;
  constexpr rlim_t upper_limit = 2048;
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  const auto share =
      std::max<rlim_t>(files.rlim_cur / 2, max_ordinary_connections) - max_ordinary_connections;
  return static_cast<std::size_t>(std::clamp(share, lower_limit, upper_limit));
}

/// The most requests for /ring/table that are served in one iteration of the event loop. A
/// readiness probe therefore waits for at most this many tables to be sent.
constexpr std::size_t tables_per_iteration = 16;
/// A client that takes longer than this to download a ring table is disconnected, since it keeps
/// that table in memory.
constexpr std::chrono::seconds max_download_time{10};

constexpr std::size_t max_header_bytes = 32 << 10;
constexpr std::size_t max_body_bytes = 16 << 10;
/// An HTTP connection is closed after it has been idle for this long.
constexpr unsigned max_idle_seconds = 30;

/// An idle stream of /events is sent an empty comment this often. That keeps proxies from closing
/// it, and the failed write reveals a client that is gone.
constexpr std::chrono::milliseconds heartbeat_interval{2000};

/// A request that runs on a worker thread, which writes `resp` and then sets `is_done`.
struct job {
  response resp;
  std::atomic<bool> is_done = false;
  std::jthread worker;
};

/// A connection and its current request. Only the thread of the event loop uses it.
struct connection {
  enum class stage {
    idle,              ///< Waits for a request.
    delayed,           ///< Access control holds the response back.
    receiving,         ///< Receives the body of the request.
    awaiting_worker,   ///< Waits for a worker thread.
    awaiting_metrics,  ///< Waits for the response to /metrics.
    sending,
    streaming,
    /// A long poll of /ring/table that waits for the ring to change.
    awaiting_table,
    downloading,  ///< We are sending the ring table to this client.
    closing,
  };

  explicit connection(MHD_Connection* opened) : handle(opened) {}

  void suspend() {
    LIFERING_CHECK(!std::exchange(suspended, true));
    MHD_suspend_connection(handle);
  }
  /// Sets the state to `next` and suspends the connection. Returns MHD_YES, which tells
  /// libmicrohttpd to keep the request open.
  MHD_Result wait_in(stage next) {
    state = next;
    suspend();
    return MHD_YES;
  }
  MHD_Result reject(int status, const std::string& explanation) const {
    return send_response(handle, error_response(status, explanation));
  }
  void resume() {
    if (std::exchange(suspended, false)) MHD_resume_connection(handle);
  }
  /// Makes a stream end after the events that it has now, so that it is never suspended again.
  void end_stream() {
    if (const auto more = std::exchange(resp.more, nullptr)) resp.body += more({});
  }
  void close() {
    state = stage::closing;
    resume();
    ::shutdown(socket(), SHUT_RDWR);
  }
  int socket() const {
    return MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
  }

  MHD_Connection* const handle;
  stage state = stage::idle;
  bool suspended = false;
  std::chrono::steady_clock::time_point last_active = std::chrono::steady_clock::now();
  request req;  ///< The HTTP request that is being handled.
  /// Whether the request is allowed, and until when its response must be delayed.
  access_control::decision access;
  response resp;
  table_request table_query;
  std::shared_ptr<const encoded_table> table;
  std::shared_ptr<job> worker_job;
};

class server final : component {
 public:
  explicit server(cluster& member);
  ~server() override;

 private:
  using stage = connection::stage;

  MHD_Daemon* start_daemon();
  void run();
  bool accept_connections();
  void wait_for_work(bool accepting, std::chrono::milliseconds max_sleep);
  void resume_ready_connections();
  std::chrono::milliseconds resume_long_polls();
  void close_connections();
  void wake() const { ::eventfd_write(wakeup_.get(), 1); }

  void close_longest_idle();
  MHD_Result on_headers(connection& client, const char* method, const char* path);
  MHD_Result apply_access_decision(connection& client);
  MHD_Result on_request(connection& client);
  std::shared_ptr<job> start_job(std::function<response()> make_response);
  MHD_Result await_metrics(connection& client);
  MHD_Result send_metrics(connection& client);
  MHD_Result send_worker_response(connection& client);
  MHD_Result begin_long_poll(connection& client);
  void expire_abandoned_long_polls();
  MHD_Result send_table(connection& client);
  MHD_Result continue_request(connection& client, std::string_view body);
  std::size_t count_in(stage counted) const {
    return static_cast<std::size_t>(std::ranges::count(connections_, counted, &connection::state));
  }

  const std::size_t max_table_clients_ = table_clients_allowed();
  const std::size_t max_connections_ = max_ordinary_connections + max_table_clients_;
  member_access access_;
  const listening_socket socket_;
  const base::descriptor wakeup_{::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)};
  const handler handler_;
  table_feed tables_;
  std::atomic<bool> stopping_ = false;
  std::list<connection> connections_;
  /// The connections whose long poll of /ring/table is waiting, in the order of their requests.
  std::list<connection*> waiting_long_polls_;
  /// The requests for /metrics that are in progress, if any: without a bearer token, and with one.
  std::array<std::shared_ptr<job>, 2> metrics_jobs_;
  std::unique_ptr<MHD_Daemon, void (*)(MHD_Daemon*)> daemon_;
  std::jthread thread_;
  host host_;
};

base::time_point to_base_time(std::chrono::steady_clock::time_point time) {
  return base::time_point(time.time_since_epoch());
}

connection& connection_of(MHD_Connection* handle) {
  return *static_cast<connection*>(
      MHD_get_connection_info(handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context);
}

/// libmicrohttpd calls this for the next bytes of a stream of /events. If there are none, the
/// connection is suspended until resume_ready_connections() finds some.
ssize_t read_stream(void* context, std::uint64_t, char* to, std::size_t room) noexcept {
  auto& client = *static_cast<connection*>(context);
  auto& pending = client.resp.body;
  if (pending.empty() && !client.resp.more) return MHD_CONTENT_READER_END_OF_STREAM;
  if (pending.empty()) pending = client.resp.more({});
  if (pending.empty()) client.suspend();
  const auto size = pending.copy(to, room);
  pending.erase(0, size);
  client.last_active = std::chrono::steady_clock::now();
  return static_cast<ssize_t>(size);
}

server::server(cluster& member)
    : access_(member),
      socket_(monitor(member).settings().control.text()),
      handler_(member),
      tables_(member, [this] { wake(); }),
      daemon_(start_daemon(), MHD_stop_daemon),
      host_(member, *this) {
  // For the clients of /events. The handler's listener is older, and so stores each event first.
  host_.on_event([this](const event&) { wake(); });
  if (!daemon_) throw std::runtime_error("failed to start the HTTP server (libmicrohttpd)");
  thread_ = base::start_thread("lifering-http", [this] { run(); });
}

server::~server() {
  stopping_ = true;
  wake();
  thread_.join();
}

MHD_Daemon* server::start_daemon() {
  // libmicrohttpd calls this several times for one request: when the headers have arrived, for each
  // part of the body, at the end of the body, and whenever the connection is resumed.
  const MHD_AccessHandlerCallback on_access = [](void* context, MHD_Connection* handle,
                                                 const char* path, const char* method, const char*,
                                                 const char* body, std::size_t* size, void**) {
    auto& self = *static_cast<server*>(context);
    auto& client = connection_of(handle);
    try {
      if (client.state == stage::idle) return self.on_headers(client, method, path);
      return self.continue_request(client, {body, std::exchange(*size, 0)});
    } catch (const std::exception&) {
      return MHD_NO;  // Memory or threads have run out. This closes the connection.
    }
  };
  const MHD_RequestCompletedCallback completed = [](void*, MHD_Connection* handle, void**,
                                                    MHD_RequestTerminationCode) {
    auto& client = connection_of(handle);
    if (client.state != stage::closing) client.state = stage::idle;
    client.table.reset();
    client.worker_job.reset();
  };
  const MHD_NotifyConnectionCallback changed = [](void* self, MHD_Connection* handle, void** slot,
                                                  MHD_ConnectionNotificationCode code) {
    auto& connections = static_cast<server*>(self)->connections_;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
      *slot = &connections.emplace_back(handle);
    } else {
      connections.remove_if([handle](const connection& each) { return each.handle == handle; });
    }
  };
  // clang-format off
  return MHD_start_daemon(
      MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME,
      0, nullptr, nullptr, on_access, this,
      MHD_OPTION_CONNECTION_LIMIT, static_cast<unsigned>(max_connections_ + max_closing),
      MHD_OPTION_CONNECTION_MEMORY_LIMIT, max_header_bytes,
      MHD_OPTION_CONNECTION_TIMEOUT, max_idle_seconds,
      MHD_OPTION_NOTIFY_COMPLETED, completed, this,
      MHD_OPTION_NOTIFY_CONNECTION, changed, this,
      MHD_OPTION_END);
  // clang-format on
}

// --- The event loop ---

void server::run() {
  while (!stopping_) {
    const bool accepting = accept_connections();
    resume_ready_connections();
    MHD_run(daemon_.get());
    wait_for_work(accepting, resume_long_polls());
  }
  close_connections();
}

/// Accepts waiting connections. Returns false if the process has run out of descriptors or memory,
/// so that the caller pauses before it tries again. We accept connections ourselves because in that
/// situation libmicrohttpd either spins, or accepts nothing more until one of its connections ends.
bool server::accept_connections() {
  // `live` and `room` are computed once, and the loop counts its own additions in `added`. Newer
  // versions of libmicrohttpd don't add a connection to `connections_` until the next MHD_run().
  const auto live = connections_.size() - count_in(stage::closing);
  const auto room = std::min(max_closing, max_connections_ + max_closing - connections_.size());
  for (std::size_t added = 0; added < room; ++added) {
    sockaddr_storage storage{};
    auto* peer = reinterpret_cast<sockaddr*>(&storage);
    socklen_t size = sizeof storage;
    const int socket = base::accept_socket(socket_.socket(), peer, &size, SOCK_NONBLOCK);
    if (socket < 0) return errno == EAGAIN;
    if (live + added >= max_connections_) close_longest_idle();
    if (MHD_add_connection(daemon_.get(), socket, peer, size) != MHD_YES) return false;
  }
  return true;
}

void server::wait_for_work(bool accepting, std::chrono::milliseconds max_sleep) {
  constexpr std::chrono::milliseconds short_wait{50};
  // Nothing wakes the event loop when a delayed request is due, so the loop sleeps only briefly
  // while there is one.
  const bool may_sleep = accepting && count_in(stage::delayed) == 0;
  auto timeout = static_cast<MHD_UNSIGNED_LONG_LONG>(
      std::min(max_sleep, may_sleep ? heartbeat_interval : short_wait).count());
  if (auto due = timeout; MHD_get_timeout(daemon_.get(), &due) == MHD_YES)
    timeout = std::min(timeout, due);
  const int sockets = MHD_get_daemon_info(daemon_.get(), MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
  pollfd waits[] = {{sockets, POLLIN, 0},
                    {wakeup_.get(), POLLIN, 0},
                    {accepting ? socket_.socket() : -1, POLLIN, 0}};
  ::poll(waits, std::size(waits),
         accepting && connections_.empty() ? -1 : static_cast<int>(timeout));
  eventfd_t ignored = 0;
  ::eventfd_read(wakeup_.get(), &ignored);
}

void server::resume_ready_connections() {
  for (auto& each : metrics_jobs_)
    if (each && each->is_done) each.reset();
  const auto now = std::chrono::steady_clock::now();
  for (auto& client : connections_) {
    const bool awaits_job =
        client.state == stage::awaiting_worker || client.state == stage::awaiting_metrics;
    if (awaits_job && client.worker_job->is_done) client.resume();
    if (client.state == stage::delayed && to_base_time(now) >= client.access.not_before)
      client.resume();
    if (client.state == stage::downloading && now - client.last_active > max_download_time)
      client.close();
    if (client.state == stage::streaming && access_.is_outdated(client.access)) client.close();
    if (client.state != stage::streaming || !client.suspended) continue;
    auto& pending = client.resp.body;
    pending = client.resp.more({});
    if (pending.empty() && now - client.last_active >= heartbeat_interval) pending = ":\n\n";
    if (!pending.empty()) client.resume();
  }
}

/// Resumes the long polls of /ring/table for which there is a new table, or whose deadline has
/// passed. Returns how long the event loop may sleep before it calls this again.
std::chrono::milliseconds server::resume_long_polls() {
  const auto now = std::chrono::steady_clock::now();
  auto sleep = waiting_long_polls_.empty() ? heartbeat_interval : tables_.max_sleep();
  std::map<std::string, std::shared_ptr<const encoded_table>> tables;
  std::size_t resumed = 0;
  for (auto next = waiting_long_polls_.begin();
       next != waiting_long_polls_.end() && resumed < tables_per_iteration;) {
    connection& client = **next;
    auto& table = tables[client.table_query.ring];
    if (!table) table = tables_.current(client.table_query.ring);
    const auto remaining =
        std::chrono::ceil<std::chrono::milliseconds>(client.table_query.deadline - now);
    if (table->response_to(client.table_query) == nullptr && remaining.count() > 0) {
      sleep = std::min(sleep, remaining);
      ++next;
      continue;
    }
    client.table = table;
    client.resume();
    next = waiting_long_polls_.erase(next);
    ++resumed;
  }
  return resumed > 0 ? std::chrono::milliseconds(0) : sleep;
}

/// Runs when the server stops. Sends the responses that are still due, as far as that is possible
/// without blocking; the response to the POST /leave that ends the process is one of them. It also
/// resumes every connection, because MHD_stop_daemon() requires that none is suspended. No request
/// may begin to wait once `stopping_` is set.
void server::close_connections() {
  for (auto& client : connections_) {
    if (client.worker_job && client.worker_job->worker.joinable()) client.worker_job->worker.join();
    client.end_stream();
    client.resume();
  }
  // Sending a response takes several calls of MHD_run(), because each call writes only the headers,
  // one part of the body, or its end.
  constexpr int iterations = 8;
  for (int iteration = 0; iteration < iterations; ++iteration)
    MHD_run(daemon_.get());
  LIFERING_CHECK(std::ranges::none_of(connections_, &connection::suspended));
}

// --- Connections and requests ---

void server::close_longest_idle() {
  const auto rank = [](const connection& each) {
    const bool exempt = each.state == stage::awaiting_worker || each.state == stage::streaming ||
                        each.state == stage::closing || each.state == stage::awaiting_table ||
                        each.state == stage::downloading;
    // A request that has the right bearer token, but whose response access control is delaying, is
    // closed last. Otherwise an attacker could evict it by opening many connections during the
    // delay.
    const bool is_authorized = each.state == stage::delayed && !each.access.rejection;
    return std::tuple(exempt, is_authorized, each.last_active);
  };
  auto& oldest = *std::ranges::min_element(connections_, {}, rank);
  LIFERING_CHECK(!std::get<0>(rank(oldest)));
  oldest.close();
}

MHD_Result server::on_headers(connection& client, const char* method, const char* path) {
  const caller from = read_caller(client.handle, method);
  client.req = read_request(client.handle, method, path, from);
  client.last_active = std::chrono::steady_clock::now();
  const auto now = to_base_time(client.last_active);
  client.access = access_.decide(client.req, from, now);
  if (now >= client.access.not_before) return apply_access_decision(client);
  if (stopping_) return MHD_NO;
  return client.wait_in(stage::delayed);
}

MHD_Result server::apply_access_decision(connection& client) {
  auto& rejection = client.access.rejection;
  client.state = rejection ? stage::sending : stage::receiving;
  // The status page contains no data, and has the form that asks for the token.
  if (rejection && rejection->status == 401 && is_read(client.req) && client.req.path == "/") {
    rejection = handler_(client.req);
    rejection->status = 401;
  }
  return rejection ? send_response(client.handle, *rejection) : MHD_YES;
}

MHD_Result server::continue_request(connection& client, std::string_view body) {
  if (client.state == stage::delayed) return apply_access_decision(client);
  if (client.state == stage::awaiting_worker) return send_worker_response(client);
  if (client.state == stage::awaiting_metrics) return send_metrics(client);
  if (client.state == stage::awaiting_table) return send_table(client);
  if (client.state != stage::receiving) return MHD_NO;
  if (body.empty()) return on_request(client);
  if (client.req.body.size() <= max_body_bytes) client.req.body += body;
  return MHD_YES;
}

MHD_Result server::on_request(connection& client) {
  client.state = stage::sending;

  if (client.req.body.size() > max_body_bytes)
    return client.reject(
        413, "request body exceeds the limit of " + std::to_string(max_body_bytes) + " bytes");
  if (is_probe(client.req) && client.req.path != "/metrics")
    return send_response(client.handle, handler_(client.req));
  if (stopping_) return client.reject(503, "this member is stopping");
  if (is_probe(client.req)) return await_metrics(client);
  if (client.req.path == "/ring/table" && is_read(client.req)) return begin_long_poll(client);
  if (count_in(stage::awaiting_worker) >= max_workers)
    return client.reject(503, "too many concurrent requests (limit " + std::to_string(max_workers) +
                                  "); try again later");
  const auto is_reader = [](const connection& each) {
    return each.state == stage::awaiting_worker && is_read(each.req);
  };
  if (is_read(client.req) &&
      std::cmp_greater_equal(std::ranges::count_if(connections_, is_reader), max_readers))
    return client.reject(503, "too many concurrent read requests (limit " +
                                  std::to_string(max_readers) + "); try again later");
  client.worker_job = start_job([this, req = client.req] { return handler_(req); });
  return client.wait_in(stage::awaiting_worker);
}

std::shared_ptr<job> server::start_job(std::function<response()> make_response) {
  auto made = std::make_shared<job>();
  made->worker = base::start_thread("lifering-http", [this, &running = *made, make_response] {
    running.resp = make_response();
    running.is_done = true;
    wake();
  });
  return made;
}

/// Collecting metrics runs the application's code, and may be slow. All requests that arrive
/// meanwhile share one response, so that a flood of these requests, which need no bearer token,
/// occupies only one thread. Those with a token get more series, and so share another response.
MHD_Result server::await_metrics(connection& client) {
  const bool has_token = client.access.has_token;
  std::shared_ptr<job>& shared = metrics_jobs_[has_token ? 1 : 0];
  if (!shared) {
    const auto count = static_cast<double>(access_.wrong_bearer_tokens());
    const metric wrong_bearer_tokens{
        "control_wrong_tokens",
        "Total number of control requests rejected because of an invalid bearer token.",
        {},
        true,
        count};
    shared = start_job([this, wrong_bearer_tokens, has_token] {
      response resp = handler_({.method = "GET",
                                .path = "/metrics",
                                .query = {{"wait", ""}},
                                .is_authenticated = has_token});
      if (resp.status == 200) resp.body += to_prometheus({&wrong_bearer_tokens, 1});
      return resp;
    });
  }
  client.worker_job = shared;
  return client.wait_in(stage::awaiting_metrics);
}

MHD_Result server::send_metrics(connection& client) {
  LIFERING_CHECK(client.worker_job->is_done);
  client.state = stage::sending;
  client.last_active = std::chrono::steady_clock::now();
  return send_response(client.handle, client.worker_job->resp, MHD_RESPMEM_PERSISTENT);
}

MHD_Result server::send_worker_response(connection& client) {
  LIFERING_CHECK(client.worker_job->is_done);
  client.resp = std::move(std::exchange(client.worker_job, nullptr)->resp);
  client.last_active = std::chrono::steady_clock::now();
  if (stopping_) client.end_stream();
  if (client.resp.more && count_in(stage::streaming) >= max_streams)
    client.resp = error_response(503, "too many open event streams (limit " +
                                          std::to_string(max_streams) + "); try again later");
  if (!client.resp.more || client.req.method == "HEAD") {
    client.state = stage::sending;
    return send_response(client.handle, std::exchange(client.resp, {}));
  }
  client.state = stage::streaming;
  constexpr std::size_t block_bytes = 4096;
  return send_response(client.handle, client.resp,
                       MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, block_bytes, read_stream,
                                                         &client, nullptr));
}

MHD_Result server::begin_long_poll(connection& client) try {
  client.table_query = tables_.parse_request(client.req);
  if (count_in(stage::awaiting_table) + count_in(stage::downloading) >= max_table_clients_) {
    expire_abandoned_long_polls();
    throw http_error(503, "too many clients are watching the ring table (limit " +
                              std::to_string(max_table_clients_) + "); try another member");
  }
  waiting_long_polls_.push_back(&client);
  return client.wait_in(stage::awaiting_table);
} catch (const http_error& error) {
  return client.reject(error.status, error.what());
}

/// libmicrohttpd doesn't notice when the client of a suspended connection hangs up. This function
/// finds the long polls of /ring/table whose client has done so, and makes them time out, so that
/// they no longer count towards the limit.
void server::expire_abandoned_long_polls() {
  std::vector<pollfd> sockets;
  for (const connection* client : waiting_long_polls_)
    sockets.push_back({client->socket(), POLLRDHUP, 0});
  ::poll(sockets.data(), sockets.size(), 0);
  auto polled = sockets.begin();
  for (connection* client : waiting_long_polls_) {
    if (polled++->revents != 0) client->table_query.deadline = {};
  }
}

MHD_Result server::send_table(connection& client) {
  client.state = stage::downloading;
  client.last_active = std::chrono::steady_clock::now();
  // If there is no table, the server is stopping, and close_connections() has resumed the request.
  if (!client.table) return client.reject(503, "this member is stopping");
  const auto* resp = client.table->response_to(client.table_query);
  return resp ? send_response(client.handle, *resp, MHD_RESPMEM_PERSISTENT)
              : send_response(client.handle, {.status = 204});
}

/// Starts the HTTP server on the member's control address, and stores it in `opened`. Returns the
/// reason if that fails.
std::optional<problem> open_server(cluster& member, std::shared_ptr<void>& opened) {
  const auto failed = [&](errc code, const std::string& explanation) {
    return problem{code, "failed to listen on control address " +
                             base::quoted(monitor(member).settings().control.text()) + ": " +
                             explanation};
  };
  try {
    opened = std::make_shared<server>(member);
    return std::nullopt;
  } catch (const std::system_error& error) {
    if (error.code() == errc::address_in_use) return failed(errc::address_in_use, error.what());
    if (error.code() != std::errc::address_in_use)
      return failed(errc::invalid_address, error.what());
    return failed(
        errc::address_in_use,
        std::string(error.what()) + "; set a different address with options.control (--control)");
  } catch (const std::runtime_error& error) {
    return failed(errc::invalid_option, error.what());
  }
}

}  // namespace
}  // namespace lifering::control

lifering::control_address::control_address(std::string text)
    : text_(std::move(text)), open_(control::open_server) {}
