// The base classes of all placements that imitate another system. They derive a placement's text
// form and its validation from the description of its options (see option_text.hpp).
#pragma once

#include <algorithm>
#include <lifering/compat.hpp>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "compat/option_text.hpp"
#include "ring/foreign.hpp"

namespace lifering::compat {

using ring_detail::foreign_table;
using ring_detail::node_span;
using ring_detail::point;

/// Wraps a function from a key to its 32-bit hash in a foreign_table. That suffices for systems
/// that have no other state, such as load limits.
template <class HashFunction>
std::unique_ptr<const foreign_table> make_table(HashFunction function) {
  struct table final : foreign_table {
    explicit table(HashFunction given) : hasher(std::move(given)) {}
    std::uint32_t hash_of(std::string_view key) const noexcept override { return hasher(key); }
    const HashFunction hasher;
  };
  return std::make_unique<table>(std::move(function));
}

/// The base class of the rules that imitate other systems (nginx, HAProxy, ...). To the interface
/// that the ring needs, it adds the operations behind <lifering/compat.hpp>.
class compat_rule : public ring_detail::foreign_rule {
 public:
  /// Returns a rule of the same system with the options from the reader. Throws if one is
  /// malformed.
  virtual std::shared_ptr<const compat_rule> read(option_reader reader) const = 0;

  /// Returns a copy of this rule with a new order of the servers and new server ids, as the other
  /// system is configured with them; see compat::with_servers().
  virtual std::shared_ptr<const compat_rule> with_servers(std::vector<std::string> order,
                                                          std::vector<server_id> ids) const = 0;

  std::optional<problem> validate_nodes(node_span /*nodes*/) const override { return std::nullopt; }

  /// A key's slot or partition, if the system has any.
  virtual std::optional<std::uint32_t> slot(std::string_view /*key*/) const { return std::nullopt; }
};

/// The base of one system's rule. `System` is the public struct with that system's options. `Rule`
/// is the derived class, which must have:
///   - `static constexpr std::string_view name`, the system's name in the text form;
///   - a static `describe(System&, auto& visitor)`, which calls the visitor for each option.
///
/// It may also have:
///   - `check()`, for conditions that involve more than the range of one option;
///   - a static `canonical(System)`, which rewrites equivalent options into one form;
///   - a static `has_order(System)`, which returns false if these options take no order of servers.
template <class Rule, class System>
class system_rule : public compat_rule {
 public:
  explicit system_rule(System options)
      : options_(normalized(std::move(options))), text_(text_of(options_)) {}

  std::string_view text() const noexcept final { return text_; }

  std::optional<problem> validate() const final {
    option_checker checker{Rule::name};
    System copy = options_;
    Rule::describe(copy, checker);
    return checker.first_problem ? checker.first_problem : check();
  }

  std::shared_ptr<const compat_rule> read(option_reader reader) const final {
    System options{};
    Rule::describe(options, reader);
    reader.finish();
    return std::make_shared<const Rule>(std::move(options));
  }

  std::shared_ptr<const compat_rule> with_servers(std::vector<std::string> order,
                                                  std::vector<server_id> ids) const final {
    if constexpr (requires { Rule::has_order(options_); }) {
      if (!Rule::has_order(options_)) order.clear();
    }
    System copy = options_;
    if constexpr (requires { copy.order; }) {
      if (!order.empty()) copy.order = std::move(order);
    }
    if constexpr (requires { copy.ids; }) {
      if (!ids.empty()) copy.ids = std::move(ids);
    }
    return std::make_shared<const Rule>(std::move(copy));
  }

 protected:
  /// Checks that go beyond the range of a single option.
  virtual std::optional<problem> check() const { return std::nullopt; }

  const System& options() const noexcept { return options_; }

 private:
  /// Rewrites the options so that equivalent configurations become equal.
  static System normalized(System options) {
    if constexpr (requires { options.ids; }) {
      std::ranges::sort(options.ids, {}, &server_id::name);
    }
    if constexpr (requires { Rule::canonical(options); }) {
      options = Rule::canonical(std::move(options));
    }
    return options;
  }

  static std::string text_of(System options) {
    option_writer defaults;
    System default_options = normalized({});
    Rule::describe(default_options, defaults);
    option_writer writer;
    Rule::describe(options, writer);
    return writer.joined(Rule::name, defaults);
  }

  System options_;
  std::string text_;  ///< The options in their canonical text form, "NAME:option=value,...".
};

/// Wraps a rule in placement options.
inline placement_options placement_from(std::shared_ptr<const compat_rule> rule) {
  return {.kind = placement_kind::foreign, .foreign = foreign_placement{std::move(rule)}};
}

}  // namespace lifering::compat
