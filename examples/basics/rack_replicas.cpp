// Chooses three replicas for each key, in different racks as far as possible.
#include <iostream>
#include <lifering/ring.hpp>

void show_replicas(const lifering::hash_ring& ring, std::string_view key) {
  const auto view = ring.view();
  std::cout << key << ':';
  for (const auto* node : view.owners(key, 3))
    std::cout << ' ' << node->name << " (" << node->zone << ')';
  std::cout << '\n';
}

int main() {
  lifering::hash_ring ring;
  ring.assign({{.name = "a1", .zone = "rack-a"},
               {.name = "a2", .zone = "rack-a"},
               {.name = "b1", .zone = "rack-b"},
               {.name = "b2", .zone = "rack-b"},
               {.name = "c1", .zone = "rack-c"},
               {.name = "c2", .zone = "rack-c"}});
  show_replicas(ring, "cart:17");
  show_replicas(ring, "cart:18");

  std::cout << "rack-c loses power\n";
  ring.remove("c1");
  ring.remove("c2");
  show_replicas(ring, "cart:17");
  show_replicas(ring, "cart:18");
}
