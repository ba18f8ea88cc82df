// Stores the body of a PUT as the session in the header X-Session, and returns it for a GET.
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>

lifering::http_response serve(const lifering::http_request& request,
                              lifering::handoff_lock<std::string>& held) {
  if (request.method == "PUT") held.emplace(request.body);
  const std::string* session = held.peek();
  return {.status = session ? 200 : 404, .body = session ? *session : ""};
}

int main() {
  lifering::cluster cluster(lifering::options_from_environment());
  lifering::handoff_map<std::string> sessions(
      cluster, {.name = "sessions", .idle_time = std::chrono::hours(1)},
      {.save = [](const std::string& session) { return session; },
       .restore = [](std::string_view bytes) { return std::string(bytes); }});
  const lifering::http_router router(
      cluster, {.key = [](const auto& request) { return request.header("X-Session"); },
                .handler = lifering::http_dispatch(sessions, serve)});
  return cluster.run();
}
