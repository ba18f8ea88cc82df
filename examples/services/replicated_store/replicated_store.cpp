// A key-value store with three replicas in three zones. examples/guide/replicas.md explains it, and
// how to change its members.
//
//     export LIFERING_CLUSTER=store LIFERING_SEEDS=127.0.0.1 ROSTER="a-0 a-1 b-0 b-1 c-0 c-1"
//     LIFERING_NAME=a-0 INSTANCE_IP=127.0.0.1 DATA=a-0.db replicated_store
//     curl -X PUT -d red 127.0.0.1:8080/kv/apple && curl 127.0.0.1:8080/kv/apple
//
// Port 8081 is for members and operators. Off loopback, it requires the control token.
#include <httplib.h>

#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>

#include "copier.hpp"
#include "environment.hpp"
#include "quorum.hpp"
#include "readiness.hpp"

using request = const httplib::Request&;
using response = httplib::Response&;

constexpr std::size_t max_value_size = std::size_t{64} << 10;

// Serves until the result is destroyed. A handler's exception becomes status 503.
std::jthread serve(httplib::Server& server, int port, std::size_t connections) {
  server.new_task_queue = [connections] { return new httplib::ThreadPool(connections); };
  server.set_keep_alive_timeout(2).set_tcp_nodelay(true);
  server.set_exception_handler([](request, response out, const std::exception_ptr& thrown) {
    out.status = 503;
    try {
      std::rethrow_exception(thrown);
    } catch (const std::exception& error) {
      out.set_content(error.what(), "text/plain");
    }
  });
  if (!server.bind_to_port(variable("INSTANCE_IP"), port))
    throw std::runtime_error("failed to listen on port " + std::to_string(port));
  std::jthread thread([&server](const std::stop_token& stop) {
    const std::stop_callback on_stop(stop, [&] { server.stop(); });
    server.listen_after_bind();
  });
  while (!server.is_running())  // Until then, server.stop() would have no effect.
    std::this_thread::yield();
  return thread;
}

void add_client_routes(httplib::Server& server, quorum& replicas) {
  const std::string path = R"(/kv/([\w.:-]{1,200}))";
  server.set_payload_max_length(max_value_size);
  // Older versions of cpp-httplib would parse the rest of a rejected request as another request.
  server.set_keep_alive_max_count(1);
  // Reading the body here keeps cpp-httplib from parsing it as a form.
  server.Put(path, [&](request in, response out, const httplib::ContentReader& read) {
    std::string value;
    const auto append = [&](const char* bytes, std::size_t size) {
      if (value.size() <= max_value_size) value.append(bytes, size);
      return true;
    };
    if (in.is_multipart_form_data() || !read(append) || value.size() > max_value_size) {
      out.status = 400;
      out.body = "a value is the whole body, with at most 64 KiB\n";
      return;
    }
    replicas.write(in.matches[1], value);
    out.status = 204;
  });
  server.Get(path, [&](request in, response out) {
    const std::optional<std::string> value = replicas.read(in.matches[1]);
    if (!value) out.status = 404;  // Otherwise it is 200, or 206 for a `Range`.
    out.body = value.value_or("");
  });
  const auto reject = [](request, response out) {
    out.status = 400;
    out.body = "a key has 1 to 200 letters, digits or _.:-\n";
  };
  server.Put("/kv/.*", reject).Get("/kv/.*", reject);
}

// Takes the same time wherever the texts differ.
bool is_equal(const std::string& given, const std::string& secret) {
  int difference = given.size() != secret.size() ? 1 : 0;
  for (std::size_t i = 0; i < std::min(given.size(), secret.size()); ++i)
    difference |= given[i] ^ secret[i];
  return difference == 0;
}

void require_token(httplib::Server& server, const std::string& token) {
  if (token.empty()) {
    throw std::invalid_argument(
        "off loopback, port 8081 requires a token; give all members the same "
        "LIFERING_CONTROL_TOKEN");
  }
  server.set_pre_routing_handler([expected = "Bearer " + token](request in, response out) {
    if (is_equal(in.get_header_value("Authorization"), expected))
      return httplib::Server::HandlerResponse::Unhandled;
    out.status = 401;
    out.body = "it requires its control token as a bearer token";
    return httplib::Server::HandlerResponse::Handled;
  });
}

void add_member_routes(httplib::Server& server, const std::string& name, replica& disk,
                       copier& copies) {
  server.set_keep_alive_max_count(100'000);
  server.Post('/' + name + "/vote", [&](request in, response out) {
    out.body = disk.vote(in.get_param_value("key"), in.body, in.get_param_value("ids"));
  });
  server.Post('/' + name + "/page", [&](request in, response out) {
    out.body = copies.page_for(in.get_param_value("for"), in.get_param_value("ids"),
                               in.get_param_value("required"), in.body);
  });
  server.Post("/sync", [&](request, response out) {
    copies.sync();
    out.status = 204;
  });
  server.Get('/' + name + "/records", [&](request, response out) {  // For inspection.
    std::ostringstream text;
    for (auto page = disk.page_after(""); !page.empty(); page = disk.page_after(page.back()[0])) {
      for (const database::row& row : page)
        text << std::quoted(row[0]) << ' ' << std::quoted(row[1]) << '\n';
    }
    out.body = text.str();
  });
}

int main() try {
  const rosters own{parse_roster(variable("ROSTER")),
                    parse_roster(variable("NEXT_ROSTER", variable("ROSTER")))};
  lifering::options options = default_addresses();
  options.service = options.service.substr(0, options.service.rfind(':')) + ":8081";
  options.metadata = own.ids();
  options = lifering::options_from_environment(options);
  if (!options.zone.empty() && options.zone != zone_of(options.name)) {
    throw std::invalid_argument("LIFERING_ZONE is " + options.zone + ", but the roster has " +
                                options.name + " in the zone " + zone_of(options.name));
  }
  lifering::cluster cluster(options);
  if (!own.names().contains(cluster.name()))
    throw std::invalid_argument(cluster.name() + " is neither in ROSTER nor in NEXT_ROSTER");
  lifering::monitor(cluster).expect(own.names());  // `lifering rolling` waits for all of them.

  replica disk(cluster.name(), own, variable("DATA"));
  peer_map peers;
  for (const std::string& name : own.names())
    peers.try_emplace(name, cluster, name, options.control_token);
  quorum replicas(own, peers);
  copier copies(cluster, own, disk, peers);
  readiness ready(cluster, own, peers);

  // Two servers, so that clients can't occupy the threads that their own requests wait for.
  httplib::Server for_members, for_clients;
  if (const std::string ip = variable("INSTANCE_IP"); !ip.starts_with("127.") && ip != "::1")
    require_token(for_members, options.control_token);
  add_member_routes(for_members, cluster.name(), disk, copies);
  add_client_routes(for_clients, replicas);
  const std::jthread members_thread = serve(for_members, 8081, 2 * peers.size() + 8);
  const std::jthread clients_thread = serve(for_clients, 8080, 64);

  // The member becomes ready once this has passed. Until then, lifering logs the exception.
  bool has_started = false;
  return cluster.run({.is_healthy = [&] {
    if (has_started) {
      ready.drain_while_cut_off();
    } else {
      copies.catch_up();
      ready.require_voters();
    }
    return has_started = true;
  }});
} catch (const std::exception& error) {
  std::cerr << "replicated_store: " << error.what() << '\n';
  return 2;
}
