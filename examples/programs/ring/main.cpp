// `lifering ring` as a program of its own, which builds without the HTTP libraries.
#include "ring_tool.hpp"

int main(int argc, char** argv) {
  return ring_tool::run(argc, argv);
}
