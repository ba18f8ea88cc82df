// A gRPC service that keeps each tenant's state in memory, on one instance at a time, and stores it
// in PostgreSQL. Any instance accepts any call. README.md in this folder says how to run it.
//
// lifering says which instance holds a tenant, by leases in the same database. The fencing token in
// the tenant's row covers the case that no lease can: an instance that stalls just before a write,
// and goes on after it has been replaced.
#include <grpcpp/grpcpp.h>

#include <charconv>
#include <chrono>
#include <cstdint>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/postgres.hpp>
#include <memory>
#include <mutex>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <vector>

#include "database.hpp"
#include "dispatch.hpp"
#include "join.hpp"
#include "stop_signals.hpp"
#include "tenant.grpc.pb.h"

namespace {

using namespace std::chrono_literals;

constexpr const char* usage =
    R"(usage: tenant_service NAME GOSSIP_IP:PORT GRPC_IP:PORT DATABASE [SEED...] [OPTION...]
  DATABASE        a connection string of libpq, such as "host=db dbname=shop"
  --cluster ID    the id that all instances share (default tenant_service)
  --advertise IP  where the others reach this instance, if it listens on [::] or 0.0.0.0
  --control ADDR  serve /ready, /metrics and the lifering command at IP:PORT or a path
  --lease MS      how long an instance may be silent before it loses its tenants (default 4000)
If LIFERING_KEY_FILE names a key file, lifering's traffic is encrypted with it. gRPC is not.
)";

/// What an instance has in memory for a tenant that it holds.
struct tenant {
  std::mutex mutex;
  std::set<std::string> items;
};

tenant& tenant_of(const lifering::tenure& held) {
  return *held.get<std::shared_ptr<tenant>>();
}

/// Writes our fencing token to the tenant's row, which shuts out all earlier holders, and loads its
/// items. That write is conditional too, so an instance that stalls here can't shut out a
/// successor.
void load(database& db, const lifering::tenure& held) {
  const auto items = db.query(
      "INSERT INTO tenants VALUES ($1, $2, '') ON CONFLICT (name) "
      "DO UPDATE SET token = $2 WHERE tenants.token <= $2 RETURNING items",
      {held.key(), std::to_string(held.fencing_token())});
  if (!items) throw std::runtime_error("a later holder has acquired the tenant");
  const auto loaded = std::make_shared<tenant>();
  std::istringstream lines(*items);
  for (std::string item; std::getline(lines, item);)
    loaded->items.insert(item);
  held.state() = loaded;
}

/// Writes the tenant's items. Returns false if the database refuses, because another instance has
/// acquired the tenant since we did. Throws if the database is down.
bool store(database& db, const lifering::tenure& held) {
  tenant& state = tenant_of(held);
  const std::lock_guard lock(state.mutex);  // Held during the write, to keep writes in order.
  std::string lines;
  for (const std::string& item : state.items)
    lines += item + '\n';
  return db
      .query("UPDATE tenants SET items = $3 WHERE name = $1 AND token = $2 RETURNING name",
             {held.key(), std::to_string(held.fencing_token()), lines})
      .has_value();
}

/// A tenant has no job to stop, so `lose`, `pause` and `resume` have nothing to do. Giving the last
/// two keeps the tenants in memory while the database restarts. A `release` that throws is
/// repeated; one that is refused has nothing left to store.
lifering::ownership_handlers handlers_for(const std::shared_ptr<database>& db) {
  return {.acquire = [db](const lifering::tenure& held) { load(*db, held); },
          .release = [db](const lifering::tenure& held) { store(*db, held); },
          .pause = [](const lifering::tenure&) {},
          .resume = [](const lifering::tenure&) {}};
}

class service final : public tenants::Tenants::Service {
 public:
  service(std::string name, database& db, lifering::ownership& keys)
      : name_(std::move(name)), db_(db), keys_(keys) {}

  grpc::Status Add(grpc::ServerContext* call, const tenants::AddRequest* request,
                   tenants::AddReply* reply) override {
    if (!is_name(request->tenant()) || !is_name(request->item())) return invalid_name();
    return dispatch(
        keys_, *call, request->tenant(),
        [&](const lifering::tenure& held) { return add(held, *request, *reply); },
        [&](const auto& channel, grpc::ClientContext* onward) {
          return tenants::Tenants::Stub(channel).Add(onward, *request, reply);
        });
  }

  grpc::Status List(grpc::ServerContext* call, const tenants::ListRequest* request,
                    tenants::ListReply* reply) override {
    if (!is_name(request->tenant())) return invalid_name();
    return dispatch(
        keys_, *call, request->tenant(),
        [&](const lifering::tenure& held) { return list(held, *reply); },
        [&](const auto& channel, grpc::ClientContext* onward) {
          return tenants::Tenants::Stub(channel).List(onward, *request, reply);
        });
  }

 private:
  static constexpr std::size_t items_max = 10'000;

  static bool is_name(const std::string& text) {
    return !text.empty() && text.size() <= 256 && text.find_first_of({'\n', '\0'}) == text.npos;
  }

  static grpc::Status invalid_name() {
    return {grpc::INVALID_ARGUMENT,
            "a tenant or an item has 1 to 256 bytes, and no line feed or null character"};
  }

  grpc::Status add(const lifering::tenure& held, const tenants::AddRequest& request,
                   tenants::AddReply& reply) {
    {
      tenant& state = tenant_of(held);
      const std::lock_guard lock(state.mutex);
      if (state.items.size() == items_max && !state.items.contains(request.item()))
        return {grpc::RESOURCE_EXHAUSTED, "a tenant may have 10000 items"};
      state.items.insert(request.item());
    }
    reply.set_holder(name_);
    try {
      if (!request.durable() || store(db_, held)) return grpc::Status::OK;
    } catch (const std::runtime_error& error) {
      return {grpc::UNAVAILABLE, error.what()};
    }
    // Our copy is out of date, so it must be loaded again.
    keys_.deactivate(held.key()).or_throw();
    return {grpc::UNAVAILABLE, "a later holder has acquired the tenant"};
  }

  grpc::Status list(const lifering::tenure& held, tenants::ListReply& reply) const {
    tenant& state = tenant_of(held);
    const std::lock_guard lock(state.mutex);
    reply.set_holder(name_);
    reply.mutable_items()->Assign(state.items.begin(), state.items.end());
    return grpc::Status::OK;
  }

  std::string name_;
  database& db_;
  lifering::ownership& keys_;
};

struct settings {
  lifering::options member;
  lifering::ownership_options ownership;
  lifering::endpoint grpc_address;
  std::string database_address;
  std::vector<std::string> seeds;
};

/// Serves until SIGTERM or SIGINT. Returns false if a tenant was lost, or not handed over in time.
bool run(settings given) {
  const stop_signals stop;
  // The handlers share it, because one that is stuck may outlive the ownership object.
  const auto db = std::make_shared<database>(given.database_address);
  given.member.phase = lifering::member_phase::joining;  // Holds no tenant before serve().
  lifering::cluster cluster(given.member);
  stop_when_superseded(cluster);
  cluster.start();
  lifering::ownership keys(cluster, lifering::postgres_lease_store(given.database_address),
                           handlers_for(db), given.ownership);

  service calls(given.member.name, *db, keys);
  int port = 0;
  grpc::ServerBuilder builder;
  builder.AddChannelArgument(GRPC_ARG_ALLOW_REUSEPORT, 0);
  builder.AddListeningPort(given.grpc_address.to_string(), grpc::InsecureServerCredentials(),
                           &port);
  const auto server = builder.RegisterService(&calls).BuildAndStart();
  if (!server) throw std::runtime_error("can't listen on " + given.grpc_address.to_string());
  // Nobody can connect to a wildcard, so we publish the IP address that gossip advertises.
  if (given.grpc_address.is_unspecified()) given.grpc_address = cluster.self().address;
  given.grpc_address.port = static_cast<std::uint16_t>(port);
  cluster.update({.service = given.grpc_address.to_string()});
  std::cout << "gossip " << cluster.self().address.to_string() << " grpc "
            << given.grpc_address.to_string() << std::endl;

  join_or_try_on(cluster, given.seeds);
  cluster.serve();
  // A rolling restart should wait for "ready" before it stops the next instance.
  auto balanced = keys.wait_balanced(1s);
  while (balanced.error == lifering::errc::timed_out && !stop.is_pending())
    balanced = keys.wait_balanced(1s);
  if (balanced) std::cout << "ready" << std::endl;

  stop.wait();
  // The server keeps running while the tenants are stored and handed over, to forward late calls.
  const auto left = cluster.leave();
  if (!left) std::cerr << left.message << '\n';
  server->Shutdown(std::chrono::system_clock::now() + 2s);
  return static_cast<bool>(left);
}

std::chrono::milliseconds read_lease(const std::string& text) {
  unsigned number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc{} || *end != '\0')
    throw std::runtime_error("--lease takes a whole number, not \"" + text + '"');
  return std::chrono::milliseconds(number);
}

settings read_settings(const std::vector<std::string>& words) {
  settings result;
  result.member.cluster = "tenant_service";
  result.member.name = words[0];
  result.member.bind = words[1];
  result.member.keys = keys_from_environment();
  result.ownership.idle_timeout = 10min;
  const auto address = lifering::endpoint::parse(words[2]);
  if (!address) throw std::runtime_error(words[2] + " is no IP:PORT");
  result.grpc_address = *address;
  result.database_address = words[3];
  for (std::size_t i = 4; i < words.size(); ++i) {
    const std::string& word = words[i];
    if (!word.starts_with("--")) {
      result.seeds.push_back(word);
      continue;
    }
    const std::string text = ++i < words.size() ? words[i] : "";
    if (word == "--cluster") {
      result.member.cluster = text;
    } else if (word == "--advertise") {
      result.member.advertise = text;
    } else if (word == "--control") {
      result.member.control = text;
    } else if (word == "--lease") {
      result.ownership.lease = read_lease(text);
    } else {
      throw std::runtime_error(word +
                               " is unknown; use --cluster, --advertise, --control or --lease");
    }
  }
  return result;
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.size() < 4) {
    std::cerr << usage;
    return 2;
  }
  try {
    return run(read_settings(words)) ? 0 : 1;
  } catch (const std::exception& error) {
    std::cerr << "tenant_service: " << error.what() << '\n';
    return 2;
  }
}
