// A gRPC service that keeps each tenant's state in memory, on one member at a time, and stores it
// in PostgreSQL. Any member accepts any call, and gRPC threads never block on lifering, a peer or
// the database. examples/guide/ownership.md explains how to run it.
//
// lifering determines which member holds a tenant, using leases in the same database. The fencing
// token in the tenant's row covers a case that leases cannot: a member that stalls just before a
// write and resumes after it has been replaced.
#include <grpcpp/alarm.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/health_check_service_interface.h>

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/grpc.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/grpc.hpp>
#include <lifering/ownership/postgres.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <sstream>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

#include "database.hpp"
#include "environment.hpp"
#include "tenant.grpc.pb.h"

namespace {

using namespace std::chrono_literals;
using status_callback = std::function<void(grpc::Status)>;

constexpr const char* usage =
    R"(usage: tenant_service NAME GOSSIP_IP:PORT GRPC_IP:PORT DATABASE [SEED...] [OPTION...]
  DATABASE        a libpq connection string, such as "host=db dbname=shop"
  --cluster ID    the id that all members share (default tenant_service)
  --advertise IP  the address to advertise to peers when listening on [::] or 0.0.0.0
  --control ADDR  serve /ready, /metrics and the lifering command at IP:PORT or a path
  --lease MS      how long a member may be unresponsive before it loses its tenants (default 4000)
lifering-agent's environment variables also apply, such as LIFERING_CONTROL_TOKEN, LIFERING_READ_TOKEN
and LIFERING_KEY_FILE. That key encrypts lifering's traffic, but not gRPC.
)";

/// What a member has in memory for a tenant that it holds.
struct tenant {
  std::mutex writing;  ///< Held during a write to the database, to keep the writes in order.
  std::mutex mutex;    ///< For the items. Never held for long, since gRPC's threads take it.
  std::set<std::string> items;
  std::int64_t version = 0;  ///< Incremented on each write.
};

tenant& tenant_of(const lifering::tenure& held) {
  return *held.get<std::shared_ptr<tenant>>();
}

/// Loads the tenant's items, and writes this member's fencing token to its row, so that the
/// database rejects writes from earlier holders. Throws if the row has a greater fencing token,
/// which means that another member has since acquired the tenant.
void load(database& db, const lifering::tenure& held) {
  const auto items = db.query(
      "INSERT INTO tenants VALUES ($1, $2, 0, '') ON CONFLICT (name) "
      "DO UPDATE SET token = $2 WHERE tenants.token <= $2 RETURNING version || E'\\n' || items",
      {held.key(), std::to_string(held.fencing_token())});
  if (!items) throw std::runtime_error("another member has acquired the tenant");
  const auto loaded = std::make_shared<tenant>();
  std::istringstream lines(*items);
  lines >> loaded->version;
  lines.ignore();  // Skip the newline after the version.
  for (std::string item; std::getline(lines, item);)
    loaded->items.insert(item);
  held.state() = loaded;
}

/// Writes the tenant's items to its row, unless the row is newer. A row that is missing or outdated
/// after a failover of the database is repaired that way. Returns false if another member has since
/// acquired the tenant. Throws if the database is down.
bool store(database& db, const lifering::tenure& held) {
  tenant& state = tenant_of(held);
  const std::lock_guard in_order(state.writing);
  std::unique_lock lock(state.mutex);
  const std::string version = std::to_string(state.version);
  std::string lines;
  for (const std::string& item : state.items)
    lines += item + '\n';
  lock.unlock();
  const auto stored = db.query(
      "INSERT INTO tenants VALUES ($1, $2, $3, $4) ON CONFLICT (name) DO UPDATE SET items = $4, "
      "token = $2, version = $3 WHERE (tenants.token, tenants.version) <= ($2, $3) RETURNING name",
      {held.key(), std::to_string(held.fencing_token()), version, lines});
  if (!stored)
    std::cerr << "another member has acquired tenant " + held.key() +
                     "; unsaved changes are lost\n";
  return stored.has_value();
}

/// The handlers that load and store a tenant. If store() throws, lifering calls `release` again. A
/// result of false is ignored, since another member has the tenant and a retry can't help.
lifering::ownership_handlers handlers_for(const std::shared_ptr<database>& db) {
  return {.acquire = [db](const lifering::tenure& held) { load(*db, held); },
          .release = [db](const lifering::tenure& held) { store(*db, held); }};
}

/// libpq blocks, so the database writes that calls wait for run on these few threads, and not on
/// gRPC's.
class writer_threads {
 public:
  writer_threads() {
    while (threads_.size() < 4)
      threads_.emplace_back([this](const std::stop_token& stop) { work(stop); });
  }

  void post(std::function<void()> job) {
    const std::lock_guard lock(mutex_);
    jobs_.push_back(std::move(job));
    has_jobs_.notify_one();
  }

 private:
  void work(const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    while (has_jobs_.wait(lock, stop, [this] { return !jobs_.empty(); })) {
      const auto job = std::move(jobs_.front());
      jobs_.pop_front();
      lock.unlock();
      job();
      lock.lock();
    }
  }

  std::mutex mutex_;
  std::condition_variable_any has_jobs_;
  std::deque<std::function<void()>> jobs_;
  std::vector<std::jthread> threads_;
};

/// Whether the text is a valid name for a tenant or an item.
bool is_name(const std::string& text) {
  return !text.empty() && text.size() <= 256 && text.find_first_of({'\n', '\0'}) == text.npos;
}

const grpc::Status bad_name{
    grpc::INVALID_ARGUMENT,
    "tenant and item names must be 1 to 256 bytes, without newlines or null characters"};

/// Copies the items to the reply, unless the caller has this version already. Returns the version.
std::int64_t list(tenant& state, tenants::ListReply& reply, std::int64_t known_version = -1) {
  const std::lock_guard lock(state.mutex);
  if (state.version != known_version)
    reply.mutable_items()->Assign(state.items.begin(), state.items.end());
  return state.version;
}

/// Serves one call of Watch. Its lifering::guard keeps the tenant from moving to another member, so
/// it ends the call when the guard's stop token is triggered.
class watcher final : public grpc::ServerWriteReactor<tenants::ListReply> {
 public:
  watcher(lifering::ownership& keys, grpc::CallbackServerContext& call, const std::string& key)
      : call_(call) {
    if (!is_name(key)) {
      Finish(bad_name);
      return;
    }
    keys.enter(key, [this](lifering::result<lifering::entry> entered) {
      if (!entered) return Finish({grpc::UNAVAILABLE, entered.message()});
      if (entered->holder) return Finish({grpc::FAILED_PRECONDITION, entered->holder->service});
      guard_ = std::move(entered->guard);
      send_if_changed();
    });
  }

 private:
  void send_if_changed() {
    if (call_.IsCancelled() || guard_->stop_token().stop_requested() || !guard_->valid())
      return Finish(
          {grpc::UNAVAILABLE, "the tenant is moving to another member; restart the watch"});
    const std::int64_t version = list(tenant_of(*guard_), reply_, sent_version_);
    if (version != sent_version_) {
      sent_version_ = version;
      StartWrite(&reply_);
      return;
    }
    poll_alarm_.emplace().Set(std::chrono::system_clock::now() + 100ms,
                              [this](bool) { send_if_changed(); });
  }

  void OnWriteDone(bool ok) override {
    if (ok) {
      send_if_changed();
    } else {
      Finish(grpc::Status::CANCELLED);
    }
  }

  void OnDone() override { delete this; }

  grpc::CallbackServerContext& call_;
  lifering::guard guard_;
  std::int64_t sent_version_ = -1;
  tenants::ListReply reply_;
  std::optional<grpc::Alarm> poll_alarm_;
};

class service final : public tenants::Tenants::CallbackService {
 public:
  service(std::string name, database& db, lifering::ownership& keys, lifering::grpc_router& router)
      : name_(std::move(name)), db_(db), keys_(keys), router_(router) {}

  grpc::ServerUnaryReactor* Add(grpc::CallbackServerContext* call,
                                const tenants::AddRequest* request,
                                tenants::AddReply* reply) override {
    if (!is_name(request->tenant()) || !is_name(request->item())) return reject_name(*call);
    const auto handle = [=, this](const lifering::tenure& held, const status_callback& done) {
      reply->set_holder(name_);
      if (!add(tenant_of(held), request->item()))
        return done({grpc::RESOURCE_EXHAUSTED, "the tenant has reached the limit of 10000 items"});
      acknowledge(held, request->durable(), done);
    };
    return lifering::grpc_dispatch(router_, keys_, call, "/tenants.Tenants/Add", request->tenant(),
                                   request, reply, handle);
  }

  grpc::ServerUnaryReactor* List(grpc::CallbackServerContext* call,
                                 const tenants::ListRequest* request,
                                 tenants::ListReply* reply) override {
    if (!is_name(request->tenant())) return reject_name(*call);
    const auto handle = [=, this](const lifering::tenure& held, const status_callback& done) {
      reply->set_holder(name_);
      list(tenant_of(held), *reply);
      done(grpc::Status::OK);
    };
    return lifering::grpc_dispatch(router_, keys_, call, "/tenants.Tenants/List", request->tenant(),
                                   request, reply, handle, lifering::grpc_retry::if_no_response);
  }

  grpc::ServerUnaryReactor* Take(grpc::CallbackServerContext* call,
                                 const tenants::TakeRequest* request,
                                 tenants::TakeReply* reply) override {
    if (!is_name(request->tenant())) return reject_name(*call);
    const auto handle = [=, this](const lifering::tenure& held, const status_callback& done) {
      reply->set_item(take(tenant_of(held)));
      acknowledge(held, request->durable(), done);
    };
    return lifering::grpc_dispatch(router_, keys_, call, "/tenants.Tenants/Take", request->tenant(),
                                   request, reply, handle);
  }

  grpc::ServerWriteReactor<tenants::ListReply>* Watch(
      grpc::CallbackServerContext* call, const tenants::ListRequest* request) override {
    return new watcher(keys_, *call, request->tenant());
  }

 private:
  static constexpr std::size_t max_items = 10'000;

  static grpc::ServerUnaryReactor* reject_name(grpc::CallbackServerContext& call) {
    grpc::ServerUnaryReactor* const reactor = call.DefaultReactor();
    reactor->Finish(bad_name);
    return reactor;
  }

  /// Adds an item. Returns false if the tenant has too many items.
  static bool add(tenant& state, const std::string& item) {
    const std::lock_guard lock(state.mutex);
    if (state.items.size() == max_items && !state.items.contains(item)) return false;
    state.items.insert(item);
    ++state.version;
    return true;
  }

  /// Removes and returns the tenant's first item, or "" if there is none.
  static std::string take(tenant& state) {
    const std::lock_guard lock(state.mutex);
    ++state.version;
    if (state.items.empty()) return "";
    const std::string item = *state.items.begin();
    state.items.erase(state.items.begin());
    return item;
  }

  /// Acknowledges a write. If `is_durable` is set, the write is stored in the database first.
  void acknowledge(const lifering::tenure& held, bool is_durable, const status_callback& done) {
    if (!is_durable) return done(grpc::Status::OK);
    writers_.post([=, this] { done(store_now(held)); });
  }

  /// Writes the tenant's items, and blocks until the database responds.
  grpc::Status store_now(const lifering::tenure& held) {
    try {
      if (store(db_, held)) return grpc::Status::OK;
    } catch (const std::runtime_error& error) {
      return {grpc::UNAVAILABLE, error.what()};
    }
    // Another member has acquired the tenant since it was loaded, so drop the stale copy.
    keys_.deactivate(held.key()).or_throw();
    return {grpc::UNAVAILABLE, "another member has acquired the tenant"};
  }

  std::string name_;
  database& db_;
  lifering::ownership& keys_;
  lifering::grpc_router& router_;
  writer_threads writers_;
};

struct settings {
  lifering::options member;
  lifering::ownership_options ownership;
  lifering::endpoint grpc_address;
  std::string database_address;
};

/// Serves until SIGTERM or SIGINT, or until the member terminates. Returns the exit code.
int run(settings config) {
  // The handlers share the database object, because a handler that is stuck may outlive the
  // ownership object.
  const auto db = std::make_shared<database>(config.database_address);
  lifering::cluster cluster(config.member);
  lifering::ownership keys(cluster, lifering::postgres_lease_store(config.database_address),
                           handlers_for(db), config.ownership);

  lifering::grpc_router router(cluster, grpc::InsecureChannelCredentials(),
                               {.shutdown_timeout = 2s});
  service calls(config.member.name, *db, keys, router);
  int port = 0;
  grpc::EnableDefaultHealthCheckService(true);
  grpc::ServerBuilder builder;
  builder.AddChannelArgument(GRPC_ARG_ALLOW_REUSEPORT, 0);
  builder.AddListeningPort(config.grpc_address.to_string(), grpc::InsecureServerCredentials(),
                           &port);
  const auto server = builder.RegisterService(&calls).BuildAndStart();
  if (!server) throw std::runtime_error("failed to listen on " + config.grpc_address.to_string());
  server->GetHealthCheckService()->SetServingStatus(false);  // gRPC starts with SERVING.
  config.grpc_address.port = static_cast<std::uint16_t>(port);
  cluster.update({.service = config.grpc_address.to_string()});
  std::cout << "gossip " << cluster.self().address.to_string() << " grpc " << cluster.self().service
            << std::endl;

  // A rolling restart should wait for "ready" before it stops the next member.
  cluster.on_event([&, has_served = false](const lifering::readiness_event& event) mutable {
    if (!event.readiness || std::exchange(has_served, true)) return;
    keys.wait_balanced(1h, [&cluster](const lifering::result<>& balanced) {
      if (balanced && cluster.self().phase == lifering::member_phase::serving)
        std::cout << "ready" << std::endl;
    });
  });

  // The server keeps running while the tenants are stored and handed off, to forward late calls.
  return router.run(*server);
}

settings read_settings(const std::vector<std::string>& arguments) {
  settings result;
  result.member = lifering::options_from_environment(
      {.name = arguments[0], .cluster = "tenant_service", .bind = arguments[1]});
  result.ownership.idle_timeout = 10min;
  const auto address = lifering::endpoint::parse(arguments[2]);
  if (!address)
    throw std::runtime_error("invalid gRPC address " + arguments[2] + ": expected IP:PORT");
  result.grpc_address = *address;
  result.database_address = arguments[3];
  for (std::size_t i = 4; i < arguments.size(); ++i) {
    const std::string& argument = arguments[i];
    if (!argument.starts_with("--")) {
      result.member.seeds.push_back(argument);
      continue;
    }
    ++i;  // The next argument is the option's value.
    const std::string text = i < arguments.size() ? arguments[i] : "";
    if (argument == "--cluster") {
      result.member.cluster = text;
    } else if (argument == "--advertise") {
      result.member.advertise = text;
    } else if (argument == "--control") {
      result.member.control = text;
    } else if (argument == "--lease") {
      result.ownership.lease = std::chrono::milliseconds(parse_number(argument, text));
    } else {
      throw std::runtime_error("unknown option " + argument +
                               "; expected --cluster, --advertise, --control or --lease");
    }
  }
  return result;
}

}  // namespace

int main(int argc, char** argv) try {
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  if (arguments.size() < 4) {
    std::cerr << usage;
    return 2;
  }
  return run(read_settings(arguments));
} catch (const std::exception& error) {
  std::cerr << "tenant_service: " << error.what() << '\n';
  return 2;
}
