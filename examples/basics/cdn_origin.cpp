// Computes which cache server nginx's consistent hashing selects for a URL, so that a purge request
// needs to go to only that server.
#include <lifering/compat.hpp>
#include <lifering/ring.hpp>
#include <print>

int main() {
  // upstream caches {
  //   hash $request_uri consistent;
  //   server 10.0.0.1:80;  server 10.0.0.2:80;  server 10.0.0.3:80 weight=2;
  // }
  lifering::hash_ring ring(lifering::compat::nginx{}.placement());
  ring.assign({{"10.0.0.1:80"}, {"10.0.0.2:80"}, {"10.0.0.3:80", 2}});

  for (const char* url : {"/logo.png", "/app.js?v=7", "/video/intro.mp4", "/index.html"})
    std::println("purge {} on {}", url, ring.owner(url).value());
}
