// The objects of a simulated member. A key is a number, and lies in the segment key % segments.
#pragma once

#include <lifering/detail/segment_store.hpp>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lifering_test::handoff {

struct memory_store final : lifering::handoff_detail::segment_store {
  using milliseconds = std::chrono::milliseconds;
  using segment_store::segment_store;

  std::uint32_t segment_of(std::size_t key) const {
    return static_cast<std::uint32_t>(key % gates.size());
  }

  bool take(std::uint32_t segment, const saver& receive) override {
    if (locked && segment_of(*locked) == segment) return false;
    for (const auto& each : objects) {
      if (segment_of(each.first) != segment) continue;
      receive(std::to_string(each.first), milliseconds(0), [&] {
        if (each.first == unsavable) throw std::runtime_error("save has failed");
        return each.second;
      });
    }
    discard(segment);
    return true;
  }

  void put(std::uint32_t /*segment*/, std::string_view key, std::string_view bytes,
           milliseconds /*used_at*/) override {
    const std::size_t number = std::stoul(std::string(key));
    if (number == unrestorable) throw std::runtime_error("restore has failed");
    objects[number] = bytes;
  }

  std::size_t discard(std::uint32_t segment) override {
    return std::erase_if(objects,
                         [&](const auto& each) { return segment_of(each.first) == segment; });
  }

  std::vector<std::uint32_t> awaited() override { return wanted; }
  std::size_t size() const noexcept override { return objects.size(); }

  std::map<std::size_t, std::string> objects;
  std::optional<std::size_t> locked;
  std::optional<std::size_t> unsavable;
  std::optional<std::size_t> unrestorable;
  std::vector<std::uint32_t> wanted;
};

}  // namespace lifering_test::handoff
