// <lifering/grpc.hpp> on members in one process. Gossip uses the in-memory network, and gRPC uses
// loopback, so a member can fail while its gRPC connections stay open, as those of a hung one do.
#include <arpa/inet.h>
#include <grpcpp/generic/async_generic_service.h>
#include <netinet/tcp.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <lifering/grpc.hpp>
#include <lifering/handoff_map/grpc.hpp>
#include <lifering/ownership/grpc.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <list>

#include "echo.grpc.pb.h"
#include "internal/member_diagnostics.hpp"
#include "internal/operator_commands.hpp"
#include "raw_grpc.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/members/own_host.hpp"

namespace {

using namespace std::chrono_literals;
using Catch::Matchers::ContainsSubstring;
using echo::Request;
using echo::Response;
using grpc::CallbackServerContext;
using lifering::grpc_retry;
using lifering::grpc_detail::marker_of;
using lifering_test::eventually;
using std::chrono::system_clock;

constexpr auto patience = 60s;

std::string value_in(const std::multimap<grpc::string_ref, grpc::string_ref>& metadata,
                     const char* name) {
  const auto found = metadata.find(name);
  return found == metadata.end() ? "" : std::string(found->second.begin(), found->second.end());
}

/// What the methods of one member do and have done.
struct application {
  /// Returns the request's text and the token from its metadata. Some texts trigger special
  /// behavior.
  grpc::Status execute(grpc::ServerContextBase& call, const Request& request, Response& response) {
    call.AddInitialMetadata("member", name);
    call.AddTrailingMetadata("token-bin", value_in(call.client_metadata(), "token-bin"));
    deadline = call.deadline();
    response.set_member(name);
    response.set_text(request.text() == "large" ? std::string(5 << 20, 'x') : request.text());
    ++executed;
    if (request.text() != "fail") return grpc::Status::OK;
    call.AddTrailingMetadata("grpc-retry-pushback-ms", "1500");
    return {grpc::UNAVAILABLE, "overloaded", "the details"};
  }

  /// Blocks while `hangs` is set, unless the call is canceled.
  void hang(const grpc::ServerContextBase& call) {
    static_cast<void>(eventually([&] { return !hangs || call.IsCancelled(); }));
    if (call.IsCancelled()) ++canceled;
  }

  /// Responds with the number of calls that the key has had.
  auto count(auto* call, const char* method, const Request* request, Response* response) {
    return lifering::grpc_dispatch(router, *counts, call, method, request->key(), request, response,
                                   [response](lifering::handoff_lock<int>& held) {
                                     held.emplace(held.has_value() ? *held + 1 : 1);
                                     response->set_text(std::to_string(*held));
                                     return grpc::Status::OK;
                                   });
  }

  const std::string name;
  lifering::grpc_router& router;
  lifering::handoff_map<int>* counts = nullptr;  ///< If set, unary calls use count().
  lifering::ownership* keys = nullptr;           ///< If set, unary calls use grpc_dispatch().
  std::atomic<bool> hangs = false;
  std::atomic<const char*> write_method = "/echo.Echo/Write";
  std::atomic<int> executed = 0;
  std::atomic<int> canceled = 0;
  std::atomic<int> completed_uploads = 0;
  std::atomic<system_clock::time_point> deadline{};
};

class blocking_service final : public echo::Echo::Service {
 public:
  explicit blocking_service(application& app) : app_(app) {}

  grpc::Status Write(grpc::ServerContext* call, const Request* request,
                     Response* response) override {
    return unary(call, app_.write_method, request, response, grpc_retry::if_not_executed);
  }
  grpc::Status Read(grpc::ServerContext* call, const Request* request,
                    Response* response) override {
    return unary(call, "/echo.Echo/Read", request, response, grpc_retry::if_no_response);
  }

 private:
  grpc::Status unary(grpc::ServerContext* call, const char* method, const Request* request,
                     Response* response, grpc_retry retry) {
    if (app_.counts != nullptr) return app_.count(call, method, request, response);
    if (auto status = app_.router.forward(call, method, request->key(), request, response, retry))
      return *status;
    const grpc::Status status = app_.execute(*call, *request, *response);
    app_.hang(*call);
    return status;
  }

  application& app_;
};

/// Sends three responses, and then ends the call unless the request's text is "endless".
struct watcher final : grpc::ServerWriteReactor<Response> {
  watcher(application& app, CallbackServerContext& call, const Request& request)
      : status(app.execute(call, request, response)), is_endless(request.text() == "endless") {
    StartWrite(&response);
  }
  void OnWriteDone(bool ok) override {
    if (ok && ++sent < 3) return StartWrite(&response);
    if (!is_endless) Finish(status);
  }
  void OnCancel() override {
    if (is_endless) Finish(grpc::Status::CANCELLED);
  }
  void OnDone() override { delete this; }

  Response response;
  const grpc::Status status;
  const bool is_endless;
  int sent = 0;
};

/// Responds with the concatenated texts.
struct collector final : grpc::ServerReadReactor<Request> {
  collector(application& owner, CallbackServerContext& context, Response& result)
      : app(owner), call(context), response(result) {
    response.set_member(app.name);
    StartRead(&request);
  }
  void OnReadDone(bool ok) override {
    if (ok) {
      *response.mutable_text() += request.text();
      ++app.executed;
      return StartRead(&request);
    }
    ++(call.IsCancelled() ? app.canceled : app.completed_uploads);
    Finish(grpc::Status::OK);
  }
  void OnDone() override { delete this; }

  application& app;
  CallbackServerContext& call;
  Response& response;
  Request request;
};

/// Responds to each request.
struct chatter final : grpc::ServerBidiReactor<Request, Response> {
  explicit chatter(application& owner) : app(owner) { StartRead(&request); }
  void OnReadDone(bool ok) override {
    if (!ok) return Finish(grpc::Status::OK);
    response.set_member(app.name);
    response.set_text(request.text());
    StartWrite(&response);
  }
  void OnWriteDone(bool ok) override { ok ? StartRead(&request) : Finish(grpc::Status::CANCELLED); }
  void OnCancel() override { ++app.canceled; }
  void OnDone() override { delete this; }

  application& app;
  Request request;
  Response response;
};

class callback_service final : public echo::Echo::CallbackService {
 public:
  explicit callback_service(application& app) : app_(app) {}

  grpc::ServerUnaryReactor* Write(CallbackServerContext* call, const Request* request,
                                  Response* response) override {
    return unary(call, app_.write_method, request, response, grpc_retry::if_not_executed);
  }
  grpc::ServerUnaryReactor* Read(CallbackServerContext* call, const Request* request,
                                 Response* response) override {
    return unary(call, "/echo.Echo/Read", request, response, grpc_retry::if_no_response);
  }
  grpc::ServerWriteReactor<Response>* Watch(CallbackServerContext* call,
                                            const Request* request) override {
    if (auto* forwarded = app_.router.forward_server_stream<Response>(call, "/echo.Echo/Watch",
                                                                      request->key(), request))
      return forwarded;
    return new watcher(app_, *call, *request);
  }
  grpc::ServerReadReactor<Request>* Collect(CallbackServerContext* call,
                                            Response* response) override {
    if (auto* forwarded = app_.router.forward_client_stream<Request>(
            call, "/echo.Echo/Collect", value_in(call->client_metadata(), "key"), response))
      return forwarded;
    return new collector(app_, *call, *response);
  }
  grpc::ServerBidiReactor<Request, Response>* Chat(CallbackServerContext* call) override {
    if (auto* forwarded = app_.router.forward_bidi_stream<Request, Response>(
            call, "/echo.Echo/Chat", value_in(call->client_metadata(), "key")))
      return forwarded;
    return new chatter(app_);
  }

 private:
  grpc::ServerUnaryReactor* unary(CallbackServerContext* call, const char* method,
                                  const Request* request, Response* response, grpc_retry retry) {
    const auto execute = [=, this](const std::function<void(grpc::Status)>& done) {
      const std::lock_guard lock(mutex_);
      threads_.emplace_back([=, this] {
        const grpc::Status status = app_.execute(*call, *request, *response);
        app_.hang(*call);
        done(status);
      });
    };
    if (app_.counts != nullptr) return app_.count(call, method, request, response);
    if (app_.keys != nullptr) {
      return lifering::grpc_dispatch(
          app_.router, *app_.keys, call, method, request->key(), request, response,
          [execute](const lifering::tenure&, const auto& done) { execute(done); }, retry);
    }
    if (auto* forwarded =
            app_.router.forward(call, method, request->key(), request, response, retry))
      return forwarded;
    grpc::ServerUnaryReactor* const reactor = call->DefaultReactor();
    execute([reactor](const grpc::Status& status) { reactor->Finish(status); });
    return reactor;
  }

  application& app_;
  std::mutex mutex_;
  std::list<std::jthread> threads_;
};

enum class api { callback, blocking };

struct settings {
  api kind = api::callback;
  lifering::grpc_options router{};
  std::shared_ptr<lifering::lease_store> leases{};
  bool has_handoff_map = false;
};

/// The outcome of a unary call.
struct reply {
  grpc::Status status;
  Response response;
  std::string initial_member;
  std::string trailing_token;
  std::string pushback;
  bool is_marked_not_executed = false;
};

struct node {
  node(lifering::options options, const settings& given, int fixed_port = 0)
      : cluster(std::move(options)),
        router(cluster, grpc::InsecureChannelCredentials(), given.router),
        app{cluster.name(), router},
        port(fixed_port) {
    if (given.has_handoff_map) {
      app.counts = &call_counts.emplace(
          cluster, lifering::handoff_map_options{.name = "counts"},
          lifering::handoff_functions<int>{
              .save = [](int count) { return std::to_string(count); },
              .restore = [](std::string_view bytes) { return std::stoi(std::string(bytes)); }});
    }
    cluster.serve();
    if (given.leases) {
      app.keys = &keys.emplace(cluster, given.leases, lifering::ownership_handlers{},
                               lifering::ownership_options{.release_timeout = 1s});
    }
    if (given.kind == api::callback) service = std::make_unique<callback_service>(app);
    if (given.kind == api::blocking) service = std::make_unique<blocking_service>(app);
    grpc::EnableDefaultHealthCheckService(true);
    grpc::ServerBuilder builder;
    builder.AddListeningPort(address(), grpc::InsecureServerCredentials(), &port);
    server = builder.RegisterService(service.get()).BuildAndStart();
    given.router.service.empty()
        ? cluster.update({.service = address()})
        : cluster.update({.services = {{given.router.service, address()}}});

    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    channel = grpc::CreateCustomChannel(address(), grpc::InsecureChannelCredentials(), arguments);
    stub = echo::Echo::NewStub(channel);
  }
  ~node() {
    close_port();
    cluster.stop();
  }

  std::string address() const { return lifering_test::own_host() + ':' + std::to_string(port); }
  void close_port() const { server->Shutdown(system_clock::now()); }

  reply call(const std::string& method, const std::string& key, const std::string& text = "",
             grpc::ClientContext&& context = {}) const {
    Request request;
    request.set_key(key);
    request.set_text(text);
    if (context.deadline() == system_clock::time_point::max())
      context.set_deadline(system_clock::now() + patience);
    reply result;
    result.status = method == "Write" ? stub->Write(&context, request, &result.response)
                                      : stub->Read(&context, request, &result.response);
    const auto& trailers = context.GetServerTrailingMetadata();
    result.initial_member = value_in(context.GetServerInitialMetadata(), "member");
    result.trailing_token = value_in(trailers, "token-bin");
    result.pushback = value_in(trailers, "grpc-retry-pushback-ms");
    result.is_marked_not_executed = trailers.contains(lifering::grpc_not_executed_trailer);
    return result;
  }

  std::future<reply> begin_call(std::string method, std::string key) const {
    return std::async(std::launch::async, [=, this] { return call(method, key); });
  }

  /// The outcomes that the metrics have counted, such as "local=1 failed=2 ".
  std::string counts() const {
    std::string text;
    for (const lifering::metric& each : lifering::monitor(cluster).stats()) {
      if (each.name != "routed_calls" || each.value == 0) continue;
      text += std::string(each.label("outcome")) + '=' +
              std::to_string(static_cast<int>(each.value)) + ' ';
    }
    return text;
  }

  /// The fault that `lifering status` would report for this member.
  std::string fault() const {
    const lifering::member_condition condition = lifering::member_diagnostics(cluster).condition();
    return condition.is_degraded ? condition.component_reports : "";
  }

  lifering::cluster cluster;
  std::optional<lifering::ownership> keys;
  std::optional<lifering::handoff_map<int>> call_counts;
  lifering::grpc_router router;
  application app;
  int port;
  std::unique_ptr<grpc::Service> service;
  std::unique_ptr<grpc::Server> server;
  std::shared_ptr<grpc::Channel> channel;
  std::unique_ptr<echo::Echo::Stub> stub;
};

struct three_members {
  explicit three_members(const settings& given = {})
      : ring_name(given.router.service),
        a(options("a"), given),
        b(options("b"), given),
        c(options("c"), given) {
    if (given.leases) ring_name = "ownership";
    REQUIRE(eventually([&] { return agree_on(3); }));
    for (node* each : {&a, &b, &c}) {
      each->cluster.await_agreement(patience).or_throw();
      if (each->keys) each->keys->wait_balanced(patience).or_throw();
    }
  }

  lifering::options options(std::string name) {
    auto result = network.options(std::move(name));
    result.placement.segment_bits = 12;
    result.protocol.tolerated_outage = 3s;  // A busy machine must not cause a failure.
    return result;
  }

  bool agree_on(std::size_t size) const {
    return std::ranges::all_of(std::array{&a, &b, &c}, [&](auto* each) {
      return each->cluster.ring(ring_name).size() == size;
    });
  }

  /// A key whose first owners are these members, in this order.
  std::string key_of(const std::vector<std::string>& owners) {
    for (int number = 0;; ++number) {
      const std::string key = "key-" + std::to_string(number);
      const auto found = a.cluster.owners(ring_name, key, owners.size());
      if (std::ranges::equal(found, owners, {}, &lifering::member::name)) return key;
    }
  }

  /// Makes b publish another address, and waits until a knows it.
  void set_address_of_b(const std::string& address) {
    b.cluster.update({.service = address});
    REQUIRE(eventually([&] { return a.cluster.members().find("b")->service == address; }));
  }

  lifering::testing::network network;
  std::string ring_name;
  node a, b, c;
};

/// A bidirectional stream that has reached the owner of its key.
struct chat {
  chat(const node& entry, const std::string& key) {
    context.AddMetadata("key", key);
    context.set_deadline(system_clock::now() + patience);
    stream = entry.stub->Chat(&context);
    owner = exchange("hello").member();
  }
  ~chat() { context.TryCancel(); }

  Response exchange(const std::string& text) const {
    Request request;
    request.set_text(text);
    Response response;
    if (stream->Write(request)) stream->Read(&response);
    return response;
  }

  grpc::Status wait() const {
    for (Response ignored; stream->Read(&ignored);) {
    }
    return stream->Finish();
  }

  grpc::ClientContext context;
  std::unique_ptr<grpc::ClientReaderWriter<Request, Response>> stream;
  std::string owner;
};

/// Counts the established TCP connections at a member's gRPC port.
int connections_at(const node& server) {
  char local[32];
  std::snprintf(local, sizeof local, "%08X:%04X", ::inet_addr(lifering_test::own_host().c_str()),
                static_cast<unsigned>(server.port));
  int count = 0;
  for (const char* path : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream table(path);
    for (std::string number, from, to, state, rest;
         table >> number >> from >> to >> state && std::getline(table, rest);)
      count += from.ends_with(local) && state == "01";
  }
  return count;
}

/// The TCP_USER_TIMEOUT of this process's connection to a member's gRPC port.
std::chrono::milliseconds user_timeout_towards(const node& server) {
  unsigned timeout = 0;
  for (int socket = 0; socket < 1024; ++socket) {
    sockaddr_in6 peer{};  // An IPv4 address has its port at the same offset.
    socklen_t size = sizeof peer;
    if (::getpeername(socket, reinterpret_cast<sockaddr*>(&peer), &size) != 0 ||
        ntohs(peer.sin6_port) != server.port)
      continue;
    size = sizeof timeout;
    ::getsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout, &size);
  }
  return std::chrono::milliseconds(timeout);
}

/// Sends a response, and then the status with which gRPC reports a broken connection.
struct interrupted_call final : grpc::ServerGenericBidiReactor {
  interrupted_call() { StartWrite(&response); }
  void OnWriteDone(bool) override { Finish({grpc::UNAVAILABLE, "connection reset"}); }
  void OnDone() override { delete this; }

  grpc::Slice unknown_field{std::string("\x78\x01")};
  grpc::ByteBuffer response{&unknown_field, 1};
};

struct interrupting_service final : grpc::CallbackGenericService {
  grpc::ServerGenericBidiReactor* CreateReactor(grpc::GenericCallbackServerContext*) override {
    ++calls;
    return new interrupted_call;
  }
  std::unique_ptr<grpc::Server> listen_at(const std::string& address) {
    grpc::ServerBuilder builder;
    builder.AddListeningPort(address, grpc::InsecureServerCredentials());
    return builder.RegisterCallbackGenericService(this).BuildAndStart();
  }

  std::atomic<int> calls = 0;
};

// Unary calls.

TEST_CASE("a forwarded call keeps its metadata and deadline, and returns the owner's metadata") {
  three_members all({.kind = GENERATE(api::callback, api::blocking),
                     .router = {.service = GENERATE("", "grpc")}});
  const std::string token("binary\0\xff", 8);
  for (const node* owner : {&all.a, &all.b, &all.c}) {
    const auto deadline = system_clock::now() + 100s;
    grpc::ClientContext context;
    context.AddMetadata("token-bin", token);
    context.set_deadline(deadline);
    const reply got =
        all.a.call("Write", all.key_of({owner->app.name}), "text", std::move(context));
    CHECK(got.status.error_message() == "");
    CHECK(got.response.member() == owner->app.name);
    CHECK(got.response.text() == "text");
    CHECK(got.initial_member == owner->app.name);
    CHECK(got.trailing_token == token);
    CHECK(std::chrono::abs(owner->app.deadline.load() - deadline) < patience);
    CHECK(owner->app.executed == 1);
  }
  CHECK(all.a.counts() == "local=1 forwarded=2 ");
  CHECK(all.b.counts() == "");
}

TEST_CASE("the owner's error reaches the client unchanged, and is not retried") {
  three_members all;
  const reply got = all.a.call("Read", all.key_of({"b"}), "fail");
  CHECK(got.status.error_code() == grpc::UNAVAILABLE);
  CHECK(got.status.error_message() == "overloaded");
  CHECK(got.status.error_details() == "the details");
  CHECK(got.pushback == "1500");
  CHECK(all.a.counts() == "forwarded=1 ");
  CHECK_FALSE(got.is_marked_not_executed);
  CHECK(all.b.app.executed == 1);
}

/// The marker with which `sender` would forward the call.
static std::string proven_marker(const node& sender, const std::string& method,
                                 const std::string& key, const std::string& recipient) {
  return marker_of(method, key, recipient) +
         lifering::detail::forwarding_proof(sender.cluster, recipient, method, key);
}

TEST_CASE("a call with a forged marker is served by its key's owner") {
  three_members all({.kind = GENERATE(api::callback, api::blocking)});
  const std::string key = all.key_of({"b"});
  const std::string method = "/echo.Echo/Write";
  using lifering::detail::forwarding_proof;
  for (const std::string& proof :
       {std::string(), std::string(24, 'A'), forwarding_proof(all.c.cluster, "b", method, key),
        forwarding_proof(all.c.cluster, "a", method, "another key"),
        forwarding_proof(all.c.cluster, "a", "/echo.Echo/Read", key)}) {
    grpc::ClientContext context;
    context.AddMetadata(lifering::grpc_forwarded_header, marker_of(method, key, "a") + proof);
    CHECK(all.a.call("Write", key, "", std::move(context)).response.member() == "b");
  }
  CHECK(all.a.app.executed == 0);
  CHECK(all.c.cluster.members().find("a")->services.empty());
}

TEST_CASE("a stream with a forged marker still ends when its key moves") {
  three_members all;
  Request request;
  request.set_key(all.key_of({"b"}));
  request.set_text("endless");
  grpc::ClientContext context;
  context.set_deadline(system_clock::now() + patience);
  context.AddMetadata(lifering::grpc_forwarded_header,
                      marker_of("/echo.Echo/Watch", request.key(), "b"));
  const auto reader = all.b.stub->Watch(&context, request);
  Response response;
  REQUIRE(reader->Read(&response));
  all.b.cluster.drain();
  while (reader->Read(&response))
    continue;
  CHECK(reader->Finish().error_code() == grpc::UNAVAILABLE);
}

TEST_CASE("a marker applies only to its own call, and not to a nested call that inherits it") {
  three_members all;
  const std::string key = all.key_of({"b"});
  const auto write_with = [&](const std::string& marker, int times = 1) {
    grpc::ClientContext context;
    for (int i = 0; i < times; ++i)
      context.AddMetadata(lifering::grpc_forwarded_header, marker);
    return all.a.call("Write", key, "", std::move(context));
  };
  CHECK(write_with(proven_marker(all.c, "/echo.Echo/Write", key, "a")).response.member() == "a");
  CHECK(write_with(proven_marker(all.c, "/echo.Echo/Read", key, "a")).response.member() == "b");
  const std::string inherited = proven_marker(all.c, "/echo.Echo/Write", "another key", "a");
  CHECK(write_with(inherited, 15).response.member() == "b");
  CHECK(write_with(inherited, 16).status.error_code() == grpc::RESOURCE_EXHAUSTED);
}

TEST_CASE("a call that reaches another member than its owner fails, and names the address") {
  settings given;
  if (GENERATE(false, true))
    given.leases = std::make_shared<lifering::testing::memory_lease_store>();
  three_members all(given);
  const std::string key = all.key_of({"b"});
  for (const node* reached : {&all.a, &all.c}) {
    all.set_address_of_b(reached->address());
    const auto names_address = ContainsSubstring("member b at " + reached->address());
    const reply got = all.a.call("Write", key);
    CHECK(got.status.error_code() == grpc::FAILED_PRECONDITION);
    CHECK_THAT(got.status.error_message(), names_address);
    CHECK(got.is_marked_not_executed);
    CHECK_THAT(all.a.fault(), names_address);
    if (!given.leases) CHECK_THAT(chat(all.a, key).wait().error_message(), names_address);
    CHECK(reached->app.executed == 0);
  }
}

TEST_CASE("the name of a method with another signature is rejected") {
  three_members all;
  all.a.app.write_method = "/echo.Echo/Collect";
  const reply got = all.a.call("Write", all.key_of({"b"}));
  CHECK(got.status.error_code() == grpc::INTERNAL);
  CHECK_THAT(got.status.error_message(), ContainsSubstring("is (stream echo.Request) returns"));
  CHECK(got.is_marked_not_executed);

  using lifering::grpc_detail::check_signature;
  CHECK_FALSE(check_signature<Request, Request>("/echo.Echo/Read", {}).ok());
  CHECK_FALSE(check_signature<Response, Response>("/echo.Echo/Read", {}).ok());
  CHECK(check_signature<grpc::ByteBuffer, grpc::ByteBuffer>("/echo.Echo/Read", {}).ok());
}

TEST_CASE("a response may have any size, unless the channel arguments limit it") {
  const bool is_limited = GENERATE(false, true);
  settings given;
  if (is_limited) given.router.channel_arguments.SetMaxReceiveMessageSize(1 << 20);
  three_members all(given);
  CHECK(all.a.call("Read", all.key_of({"b"}), "large").status.error_code() ==
        (is_limited ? grpc::RESOURCE_EXHAUSTED : grpc::OK));
}

TEST_CASE("an empty key, a wrong method name and null credentials get clear errors") {
  three_members all;
  const reply empty = all.a.call("Write", "");
  CHECK(empty.status.error_code() == grpc::INVALID_ARGUMENT);
  CHECK(empty.is_marked_not_executed);
  all.a.app.write_method = "/Echo/Write";
  const grpc::Status misnamed = all.a.call("Write", all.key_of({"b"})).status;
  CHECK(misnamed.error_code() == grpc::UNIMPLEMENTED);
  CHECK_THAT(misnamed.error_message(), ContainsSubstring("\"/Echo/Write\""));
  CHECK(lifering_test::thrown_by([&] { lifering::grpc_router(all.a.cluster, nullptr); }) ==
        lifering::errc::invalid_option);
}

/// Every byte in a name and in a value, and unusual values for the names that have a meaning for
/// HTTP/2, gRPC or the router.
std::vector<raw_grpc::field> generated_metadata() {
  std::vector<raw_grpc::field> fields;
  for (int code = 0; code < 256; ++code) {
    const std::string byte(1, static_cast<char>(code));
    fields.insert(fields.end(), {{byte, "x"}, {"x", byte}});
  }
  std::vector<std::string> names{"host",
                                 "te",
                                 "content-length",
                                 "content-type",
                                 "user-agent",
                                 "lb-token",
                                 "lb-cost-bin",
                                 "grpc-timeout",
                                 "grpc-status",
                                 "grpc-message",
                                 "grpc-status-details-bin",
                                 "grpc-retry-pushback-ms",
                                 lifering::grpc_forwarded_header,
                                 lifering::grpc_not_executed_trailer,
                                 lifering::grpc_detail::served_trailer};
  for (const std::string stem : {"", "x", "X", "-", ":", "grpc"})
    for (const char* suffix : {"", "bin", "-bin", "-BIN", "-bin-"})
      names.push_back(stem + suffix);
  for (const std::string& name : names) {
    // In base64, "AA" is a null byte.
    for (const char* value : {"", "AA", "%00%ff", "\xff\n", "-1", "4294967295", "99999999H"})
      fields.emplace_back(name, value);
  }
  return fields;
}

TEST_CASE("no metadata of a client terminates the member that forwards its call") {
  three_members all;
  Request request;
  request.set_key(all.key_of({"b"}));
  const auto call_with = [&](const raw_grpc::field& extra) {
    CAPTURE(extra.first, extra.second);
    raw_grpc::call(all.a.port, "/echo.Echo/Write", request.SerializeAsString(), extra);
  };
  call_with({"city", "K\xc3\xb6ln"});
  CHECK(all.b.app.executed == 1);  // Only the field is dropped.
  for (const raw_grpc::field& each : generated_metadata())
    call_with(each);
  CHECK(all.a.call("Write", request.key()).response.member() == "b");
}

TEST_CASE("no metadata of an owner terminates the member that has forwarded a call") {
  raw_grpc::server owner(15051);
  three_members all;
  all.set_address_of_b(lifering_test::own_host() + ":15051");
  const std::string key = all.key_of({"b"});
  const auto call_with = [&](const raw_grpc::field& header, const raw_grpc::field& trailer) {
    owner.respond_with(header, trailer);
    return all.a.call("Write", key);
  };
  const raw_grpc::field valid{"member", "raw"};
  for (const raw_grpc::field& each : generated_metadata()) {
    CAPTURE(each.first, each.second);
    call_with(each, valid);
    call_with(valid, each);
  }
  CHECK(eventually([&] { return call_with(valid, valid).initial_member == "raw"; }));
}

TEST_CASE("calls are forwarded directly, even if the environment specifies a proxy") {
  // These variables take precedence over https_proxy and no_proxy.
  ::setenv("grpc_proxy", ("http://" + lifering_test::own_host() + ":1").c_str(), 1);
  ::setenv("no_grpc_proxy", "example.com", 1);
  {
    three_members all;
    CHECK(all.a.call("Write", all.key_of({"b"})).response.member() == "b");
  }
  ::unsetenv("grpc_proxy");
  ::unsetenv("no_grpc_proxy");
}

TEST_CASE("the client's cancellation reaches the owner") {
  three_members all({.kind = GENERATE(api::callback, api::blocking)});
  all.b.app.hangs = true;
  grpc::ClientContext context;
  auto call =
      std::async([&] { return all.a.call("Read", all.key_of({"b"}), "", std::move(context)); });
  REQUIRE(eventually([&] { return all.b.app.executed == 1; }));
  context.TryCancel();
  CHECK(call.get().status.error_code() == grpc::CANCELLED);
  CHECK(eventually([&] { return all.b.app.canceled == 1; }));
  all.a.server->Shutdown();  // Waits for the router's calls.
  CHECK(all.b.app.executed == 1);
}

// Failures.

TEST_CASE("when the owner fails, a write that it has received fails, and a read is retried") {
  three_members all({.kind = GENERATE(api::callback, api::blocking)});
  all.b.app.hangs = true;
  auto write = all.a.begin_call("Write", all.key_of({"b"}));
  auto read_at_peer = all.a.begin_call("Read", all.key_of({"b", "c"}));
  auto read_at_self = all.a.begin_call("Read", all.key_of({"b", "a"}));
  REQUIRE(eventually([&] { return all.b.app.executed == 3; }));
  if (GENERATE(false, true)) all.b.close_port();
  all.b.cluster.stop();
  const reply failed = write.get();
  CHECK(failed.status.error_code() == grpc::UNAVAILABLE);
  CHECK_FALSE(failed.is_marked_not_executed);
  CHECK(read_at_peer.get().response.member() == "c");
  CHECK(read_at_self.get().response.member() == "a");
  CHECK(all.a.app.executed + all.c.app.executed == 2);
  CHECK(all.a.counts() == "retried=2 failed=1 ");
}

TEST_CASE("a read is not sent to a third member after two have failed") {
  three_members all;
  all.b.app.hangs = all.c.app.hangs = true;
  auto read = all.a.begin_call("Read", all.key_of({"b", "c"}));
  for (node* victim : {&all.b, &all.c}) {
    REQUIRE(eventually([&] { return victim->app.executed == 1; }));
    victim->cluster.stop();
  }
  CHECK(read.get().status.error_code() == grpc::UNAVAILABLE);
  CHECK(all.a.app.executed == 0);
}

TEST_CASE("a write whose owner refuses connections waits until the key has a new owner") {
  three_members all({.router = {.routing_timeout = std::chrono::milliseconds::max()}});
  all.b.close_port();
  auto write = all.a.begin_call("Write", all.key_of({"b", "c"}));
  CHECK(write.wait_for(300ms) == std::future_status::timeout);
  all.b.cluster.stop();
  CHECK(write.get().response.member() == "c");
}

TEST_CASE("a call that finds no reachable owner in time is marked as not executed") {
  three_members all(
      {.router = {.routing_timeout = GENERATE(200ms, std::chrono::milliseconds::min())}});
  all.b.close_port();
  const reply got = all.a.call("Write", all.key_of({"b"}));
  CHECK(got.status.error_code() == grpc::UNAVAILABLE);
  CHECK_THAT(got.status.error_message(), ContainsSubstring("member b at " + all.b.address()));
  CHECK(got.is_marked_not_executed);
}

TEST_CASE("calls for an unreachable owner stop waiting, and it is reported until it responds") {
  constexpr auto routing_timeout = 1s;
  interrupting_service proxy;
  three_members all({.kind = api::blocking, .router = {.routing_timeout = routing_timeout}});
  const std::string key = all.key_of({"b"});
  all.b.close_port();
  std::unique_ptr<grpc::Server> server;
  SECTION("its port is closed") {}
  SECTION("it has no address") {
    all.set_address_of_b("");
  }
  SECTION("a proxy accepts its connections") {
    server = proxy.listen_at(all.b.address());
  }

  CHECK(all.a.fault() == "");
  CHECK(eventually([&] {
    // Each of these calls would wait for the whole timeout, if the timeout applied only to calls.
    const auto deadline = std::chrono::steady_clock::now() + routing_timeout;
    for (int i = 0; i < 3; ++i)
      if (all.a.call("Read", key).status.error_code() != grpc::UNAVAILABLE) return false;
    return std::chrono::steady_clock::now() < deadline;
  }));
  CHECK_THAT(all.a.fault(), ContainsSubstring("cannot reach \"b\""));
  CHECK(all.a.cluster.readiness().ready);

  server.reset();
  blocking_service repaired(all.b.app);
  grpc::ServerBuilder builder;
  builder.AddListeningPort(all.b.address(), grpc::InsecureServerCredentials());
  const auto repaired_server = builder.RegisterService(&repaired).BuildAndStart();
  all.set_address_of_b(all.b.address());
  CHECK(eventually([&] { return all.a.call("Write", key).status.ok(); }));
  CHECK(all.a.fault() == "");
}

TEST_CASE("an outage that has ended does not shorten the wait in a later one") {
  lifering::grpc_detail::outage_timer timer;
  const std::chrono::steady_clock::time_point start{1h};
  CHECK(timer.on_channel_state(GRPC_CHANNEL_IDLE, start) == 0s);
  CHECK(timer.on_channel_state(GRPC_CHANNEL_TRANSIENT_FAILURE, start + 1min) == 1min);
  CHECK(timer.on_channel_state(GRPC_CHANNEL_IDLE, start + 2min) == 0s);
  CHECK(timer.on_channel_state(GRPC_CHANNEL_CONNECTING, start + 121s) == 1s);

  CHECK(timer.on_interruption(start, 15s) == 0s);
  CHECK(timer.on_interruption(start + 10s, 15s) == 10s);
  CHECK(timer.on_interruption(start + 20s, 15s) == 20s);
  CHECK(timer.on_interruption(start + 40s, 15s) == 0s);
  timer.on_response();
  CHECK(timer.on_interruption(start + 41s, 15s) == 0s);
}

TEST_CASE("the kernel closes a connection to a member if its data stays unacknowledged for 5 s") {
  three_members all;
  REQUIRE(all.a.call("Write", all.key_of({"b"})).status.ok());
  CHECK(user_timeout_towards(all.b) == 5s);
  CHECK(user_timeout_towards(all.a) != 5s);  // The test's own channel has gRPC's defaults.
}

TEST_CASE("an isolated member cancels its forwarded calls, unless the isolation is brief") {
  constexpr auto routing_timeout = 6s;
  three_members all({.router = {.routing_timeout = routing_timeout}});
  const auto has_connectivity = [&](lifering::connectivity expected) {
    return eventually([&] { return lifering::monitor(all.a.cluster).connectivity() == expected; });
  };
  all.b.app.hangs = true;
  auto write = all.a.begin_call("Write", all.key_of({"b"}));
  REQUIRE(eventually([&] { return all.b.app.executed == 1; }));
  all.network.partition({"a"});
  REQUIRE(has_connectivity(lifering::connectivity::isolated));
  if (GENERATE(true, false)) {
    write.wait_for(1s);  // Lets the router see the isolation before the next call begins.
    auto later_write = all.a.begin_call("Write", all.key_of({"b"}));
    CHECK_THAT(write.get().status.error_message(), ContainsSubstring("lost contact"));
    CHECK_THAT(later_write.get().status.error_message(), ContainsSubstring("lost contact"));
    return;
  }
  const auto expiry = system_clock::now() + routing_timeout;
  all.network.heal();
  REQUIRE(has_connectivity(lifering::connectivity::joined));
  const bool was_brief = system_clock::now() < expiry - 2s;  // Not so on a very busy machine.
  std::this_thread::sleep_until(expiry + 200ms);
  all.b.app.hangs = false;
  CHECK((write.get().status.ok() || !was_brief));
}

TEST_CASE("a member that has left may complete its calls until the shutdown timeout") {
  const bool completes = GENERATE(true, false);
  three_members all({.router = {.shutdown_timeout = completes ? patience : 100ms}});
  all.b.app.hangs = true;
  auto write = all.a.begin_call("Write", all.key_of({"b"}));
  REQUIRE(eventually([&] { return all.b.app.executed == 1; }));
  std::promise<void> has_seen_leave;  // This listener runs after the router's.
  const auto listener = all.a.cluster.on_event([&](const lifering::member_event& event) {
    if (event.kind == lifering::event_kind::left) has_seen_leave.set_value();
  });
  all.b.cluster.leave().or_throw();
  has_seen_leave.get_future().wait();
  listener.remove();
  if (completes) all.b.app.hangs = false;
  CHECK(write.get().status.error_code() == (completes ? grpc::OK : grpc::UNAVAILABLE));
}

TEST_CASE("the channel to a member is closed when the member is gone") {
  three_members all;
  for (int i = 0; i < 3; ++i)
    REQUIRE(all.a.call("Write", all.key_of({"b"})).status.ok());
  CHECK(connections_at(all.b) == 1);
  GENERATE(true, false) ? all.b.cluster.stop() : void(all.b.cluster.leave().or_throw());
  CHECK(eventually([&] { return connections_at(all.b) == 0; }));
}

TEST_CASE("a process that has lost its name forwards no calls by its outdated ring") {
  const settings given{.router = {.routing_timeout = 200ms}};
  three_members all(given);
  const std::string key = all.key_of({"c"});
  all.network.partition({"b"});
  REQUIRE(eventually([&] { return all.a.cluster.members().size() == 2; }));
  lifering::options options = all.options("replacement");
  options.name = "b";
  const node replacement(options, given);
  REQUIRE(eventually([&] { return all.a.cluster.ring().size() == 3; }));
  all.network.heal();
  REQUIRE(eventually([&] {
    return lifering::monitor(all.b.cluster).connectivity() == lifering::connectivity::rejected;
  }));
  const reply got = all.b.call("Write", key);
  CHECK_THAT(got.status.error_message(), ContainsSubstring("the key has no owner"));
  CHECK(got.is_marked_not_executed);
}

TEST_CASE("a member that lacks its quorum fails a call immediately, and says why") {
  lifering::testing::network network;
  auto options = network.options("a");
  options.seeds = {};
  options.quorum = 2;
  const node alone(options, {.router = {.routing_timeout = 1h}});
  REQUIRE(eventually([&] { return lifering::detail::lacks_members(alone.cluster); }));
  const reply failed = alone.call("Write", "key");
  CHECK(failed.status.error_code() == grpc::UNAVAILABLE);
  CHECK(failed.is_marked_not_executed);
  CHECK_THAT(failed.status.error_message(), Catch::Matchers::ContainsSubstring("quorum of 2"));

  grpc::ClientContext forwarded;
  forwarded.AddMetadata(lifering::grpc_forwarded_header,
                        proven_marker(alone, "/echo.Echo/Write", "key", "a"));
  CHECK(alone.call("Write", "key", "", std::move(forwarded)).is_marked_not_executed);
  CHECK(alone.app.executed == 0);
}

TEST_CASE("a restarted member does not inherit the reconnect backoff of its previous run") {
  settings given{.router = {.routing_timeout = 20s}};
  for (const char* name :
       {GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, GRPC_ARG_MAX_RECONNECT_BACKOFF_MS})
    given.router.channel_arguments.SetInt(name, 3'600'000);
  three_members all(given);
  const std::string key = all.key_of({"b"});
  all.b.close_port();
  // This leaves a second channel in backoff, whose connection gRPC would share by default.
  grpc::ClientContext brief;
  brief.set_deadline(system_clock::now() + 300ms);
  all.c.call("Write", key, "", std::move(brief));
  all.c.cluster.stop();
  auto waiting = all.a.begin_call("Write", key);
  CHECK(waiting.wait_for(300ms) == std::future_status::timeout);
  all.b.cluster.stop();
  const node restarted(all.options("b"), given, all.b.port);
  CHECK(waiting.get().status.ok());
  REQUIRE(eventually([&] { return all.a.cluster.ring().owns("b", key); }));
  CHECK(all.a.call("Write", key).response.member() == "b");
}

// Streams.

TEST_CASE("each kind of stream reaches the owner, through any member") {
  three_members all;
  const node& entry = GENERATE(true, false) ? all.a : all.b;
  Request request;
  request.set_key(all.key_of({"b"}));
  Response response;

  grpc::ClientContext watching;
  watching.AddMetadata("token-bin", "token");
  request.set_text("fail");
  const auto reader = entry.stub->Watch(&watching, request);
  std::string members;
  while (reader->Read(&response))
    members += response.member();
  CHECK(members == "bbb");
  CHECK(reader->Finish().error_message() == "overloaded");
  CHECK(value_in(watching.GetServerInitialMetadata(), "member") == "b");
  CHECK(value_in(watching.GetServerTrailingMetadata(), "token-bin") == "token");

  grpc::ClientContext collecting;
  collecting.AddMetadata("key", request.key());
  const auto writer = entry.stub->Collect(&collecting, &response);
  for (const char* text : {"one ", "two ", "three"}) {
    request.set_text(text);
    writer->Write(request);
  }
  writer->WritesDone();
  CHECK(writer->Finish().ok());
  CHECK(response.member() == "b");
  CHECK(response.text() == "one two three");

  const chat chatting(entry, request.key());
  CHECK(chatting.owner == "b");
  for (int i = 0; i < 100; ++i)
    REQUIRE(chatting.exchange(std::to_string(i)).text() == std::to_string(i));
  chatting.stream->WritesDone();
  CHECK(chatting.wait().ok());
}

TEST_CASE("a stream ends with UNAVAILABLE when its key moves, and other streams continue") {
  three_members all({.router = {.service = GENERATE("", "grpc")}});
  const std::string moving_key = all.key_of({"b", "c"});
  const chat relayed(all.a, moving_key), local(all.b, moving_key),
      staying(all.a, all.key_of({"c"}));
  grpc::ClientContext watching;
  watching.set_deadline(system_clock::now() + patience);
  Request request;
  request.set_key(moving_key);
  request.set_text("endless");
  const auto reader = all.a.stub->Watch(&watching, request);
  Response response;
  for (int i = 0; i < 3; ++i)
    REQUIRE(reader->Read(&response));

  all.b.cluster.drain();
  CHECK(relayed.wait().error_code() == grpc::UNAVAILABLE);
  CHECK(local.wait().error_code() == grpc::UNAVAILABLE);
  CHECK_FALSE(reader->Read(&response));
  CHECK_THAT(reader->Finish().error_message(), ContainsSubstring("the key has moved"));
  CHECK(eventually([&] { return all.b.app.canceled == 2; }));
  CHECK(staying.exchange("still there").text() == "still there");
  CHECK(chat(all.a, moving_key).owner == "c");
}

TEST_CASE("a stream that begins during a move continues when the move has settled") {
  three_members all({.router = {.service = GENERATE("", "grpc")}});
  const std::string key = all.key_of({"b", "c"});
  std::atomic<bool> has_settled = false;
  const auto listener = all.c.cluster.on_event([&](const lifering::ring_event& change) {
    // The lowest bit of a token says that it has settled.
    if (change.moved == 0 && all.c.cluster.owned_since(key).value_or(0) % 2 == 1)
      has_settled = true;
  });
  all.b.cluster.drain();
  all.b.cluster.await_agreement(patience).or_throw();
  const chat relayed(all.a, key), local(all.c, key);
  CHECK(eventually([&] { return has_settled.load(); }));
  listener.remove();
  CHECK(relayed.exchange("still there").text() == "still there");
  CHECK(local.exchange("still there").text() == "still there");
}

TEST_CASE("a stream ends with UNAVAILABLE when the member that relays it has left") {
  three_members all;
  const std::string key = all.key_of({"b"});
  const chat relayed(all.a, key);
  all.a.cluster.leave().or_throw();
  CHECK(relayed.wait().error_code() == grpc::UNAVAILABLE);
  CHECK_THAT(chat(all.a, key).wait().error_message(), ContainsSubstring("has left"));
}

TEST_CASE("an upload completes after its key has moved and its first member has left") {
  three_members all({.router = {.shutdown_timeout = patience}});
  node& entry = GENERATE(true, false) ? all.a : all.b;
  grpc::ClientContext context;
  const std::string key = all.key_of({"b"});
  context.AddMetadata("key", key);
  Response response;
  const auto writer = entry.stub->Collect(&context, &response);
  writer->Write({});
  REQUIRE(eventually([&] { return all.b.app.executed == 1; }));
  const chat subscription(entry, key);
  all.b.cluster.drain();
  CHECK(subscription.wait().error_code() == grpc::UNAVAILABLE);
  entry.cluster.leave().or_throw();
  writer->WriteLast({}, {});
  CHECK(writer->Finish().ok());
  CHECK(all.b.app.completed_uploads == 1);
  CHECK(entry.counts() == (&entry == &all.a ? "forwarded=2 " : "local=2 "));
}

TEST_CASE("the owner never mistakes a canceled upload for a complete one") {
  three_members all;
  constexpr int uploads = 50;
  for (int i = 1; i <= uploads; ++i) {
    grpc::ClientContext context;
    context.AddMetadata("key", all.key_of({"b"}));
    Response response;
    const auto writer = all.a.stub->Collect(&context, &response);
    writer->Write({});
    REQUIRE(eventually([&] { return all.b.app.executed == i; }));
    context.TryCancel();
    writer->Finish();
  }
  CHECK(eventually([&] { return all.b.app.canceled + all.b.app.completed_uploads == uploads; }));
  CHECK(all.b.app.completed_uploads == 0);
}

// The health service and the shutdown.

TEST_CASE("run() reports readiness, and completes the running calls after the leave") {
  three_members all({.router = {.shutdown_timeout = patience}});
  const std::string key = all.key_of({"b"});
  // The health service's request is empty, and the only field of its response is 1 for SERVING.
  const auto is_serving = [&] {
    grpc::ClientContext context;
    Response status;
    std::promise<bool> is_ok;
    auto ended_well = is_ok.get_future();
    const Request empty;
    grpc::TemplatedGenericStub<Request, Response>(all.b.channel)
        .UnaryCall(&context, "/grpc.health.v1.Health/Check", {}, &empty, &status,
                   [&](const grpc::Status& ended) {
                     std::promise(std::move(is_ok)).set_value(ended.ok());
                   });
    return ended_well.get() && status.SerializeAsString() == "\x08\x01";
  };
  lifering::operator_commands(all.b.cluster).stay_joining();
  auto served = std::async(std::launch::async, [&] { return all.b.router.run(*all.b.server); });
  CHECK(eventually([&] { return all.b.cluster.readiness() && is_serving(); }));
  all.b.cluster.drain();
  CHECK(eventually([&] { return !is_serving(); }));
  all.b.cluster.serve();
  CHECK(eventually(is_serving));

  all.b.app.hangs = true;
  auto write = all.b.begin_call("Write", key);
  CHECK(eventually([&] { return all.b.app.executed == 1; }));
  all.b.cluster.leave().or_throw();
  CHECK(served.wait_for(300ms) == std::future_status::timeout);
  all.b.app.hangs = false;
  CHECK(write.get().status.ok());
  CHECK(served.get() == 0);
  CHECK(all.b.call("Write", key).status.error_code() == grpc::UNAVAILABLE);
}

// State that follows its key.

TEST_CASE("grpc_dispatch() executes each call once on its key's object, while the key moves") {
  three_members all({.kind = GENERATE(api::callback, api::blocking), .has_handoff_map = true});
  const std::string key = all.key_of({"b", "c"});
  std::atomic<std::size_t> count = 1;
  const std::jthread mover([&](const std::stop_token& stop) {
    for (bool drains = true; !stop.stop_requested(); drains = !drains) {
      drains ? all.b.cluster.drain() : all.b.cluster.serve();
      // On a slow machine, moves without a call between them could keep the key moving forever.
      for (const std::size_t next = count + 3; count < next && !stop.stop_requested();)
        std::this_thread::sleep_for(100ms);
    }
  });
  for (; all.b.call_counts->stats().received < 5; ++count) {
    const reply counted = std::array{&all.a, &all.b, &all.c}[count % 3]->call("Write", key);
    REQUIRE(counted.status.error_message() == "");
    REQUIRE(counted.response.text() == std::to_string(count.load()));
  }
  CHECK(all.a.call("Write", "").status.error_code() == grpc::INVALID_ARGUMENT);
}

TEST_CASE("grpc_dispatch() responds only when the backup has the change") {
  three_members all({.kind = GENERATE(api::callback, api::blocking), .has_handoff_map = true});
  const std::string key = all.key_of({"a"});
  REQUIRE(all.a.call("Write", key).status.ok());
  all.network.partition({"a"});
  auto pending = all.a.begin_call("Write", key);
  CHECK(pending.wait_for(300ms) == std::future_status::timeout);
  all.network.heal();
  const reply ended = pending.get();
  CHECK((ended.response.text() == "2" || ended.status.error_code() == grpc::DEADLINE_EXCEEDED));
}

TEST_CASE("grpc_dispatch() gives up on a key that stays locked") {
  three_members all({.router = {.routing_timeout = 300ms}, .has_handoff_map = true});
  const std::string key = all.key_of({"a"});
  const auto held = all.a.call_counts->lock(key).or_throw();
  const reply failed = all.a.call("Write", key);
  CHECK(failed.status.error_code() == grpc::UNAVAILABLE);
  CHECK(failed.is_marked_not_executed);
}

// Exclusive ownership.

TEST_CASE("grpc_dispatch() executes a call only under a valid guard on the key's holder") {
  three_members all({.leases = std::make_shared<lifering::testing::memory_lease_store>()});
  const std::string key = all.key_of({"b", "c"});
  const reply forwarded = all.a.call("Write", key, "fail");
  CHECK(forwarded.initial_member == "b");
  CHECK(forwarded.status.error_message() == "overloaded");
  CHECK(all.a.call("Write", "").status.error_code() == grpc::INVALID_ARGUMENT);

  for (const int hops : {1, 4}) {
    grpc::ClientContext context;
    for (int i = 0; i < hops; ++i)
      context.AddMetadata(lifering::grpc_forwarded_header, marker_of("/echo.Echo/Write", key, "a"));
    const reply marked = all.a.call("Write", key, "", std::move(context));
    CHECK(marked.response.member() == (hops == 1 ? "b" : ""));
    CHECK(marked.is_marked_not_executed == (hops == 4));
  }

  // The key moves after `release_timeout`, although calls are still running.
  all.b.app.executed = 0;
  all.b.app.hangs = true;
  auto write = all.a.begin_call("Write", key);
  auto read = all.a.begin_call("Read", key);
  REQUIRE(eventually([&] { return all.b.app.executed == 2; }));
  all.b.cluster.drain();
  REQUIRE(eventually([&] { return all.b.keys->status().shards == 0; }));
  all.b.app.hangs = false;
  const reply failed = write.get();
  CHECK_THAT(failed.status.error_message(), ContainsSubstring("lost ownership"));
  CHECK_FALSE(failed.is_marked_not_executed);
  CHECK(read.get().response.member() == "c");
  CHECK(all.a.app.executed == 0);
}

TEST_CASE("a retried call does not contain the response of an interrupted attempt") {
  interrupting_service service;
  three_members all({.router = {.routing_timeout = patience},
                     .leases = std::make_shared<lifering::testing::memory_lease_store>()});
  all.b.close_port();
  const auto server = service.listen_at(all.b.address());
  auto read = all.a.begin_call("Read", all.key_of({"b", "a"}));
  REQUIRE(eventually([&] { return service.calls > 0; }));
  all.b.cluster.drain();
  Response expected;
  expected.set_member("a");
  CHECK(read.get().response.SerializeAsString() == expected.SerializeAsString());
}

}  // namespace
