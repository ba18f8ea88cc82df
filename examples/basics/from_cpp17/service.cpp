// A placeholder for the rest of a C++17 project.
#include <iostream>

#include "membership.hpp"

static_assert(__cplusplus == 201703L, "lifering must not change this file's standard");

int main() {
  const membership members("shop-1", "127.0.0.1:0", {});
  std::cout << "acme belongs to " << members.owner("acme").value_or("nobody") << '\n';
}
