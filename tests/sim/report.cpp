#include "sim/report.hpp"

#include <cstdarg>
#include <cstdio>
#include <nlohmann/json.hpp>

namespace lifering::sim {
namespace {

__attribute__((format(printf, 1, 2))) std::string formatted(const char* format, ...) {
  char text[256];
  va_list arguments;
  va_start(arguments, format);
  std::vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  return text;
}

std::string hex(std::uint64_t value) {
  return formatted("%016llx", static_cast<unsigned long long>(value));
}

using json = nlohmann::ordered_json;

json number_or_null(const std::optional<double>& number) {
  return number ? json(*number) : json();
}

json rate_json(const distribution& of) {
  return {{"mean", of.mean()}, {"p99", of.percentile(99)}, {"max", of.max()}};
}

std::string violation_text(const violation& item) {
  std::string text = "at " + to_string(item.at);
  if (item.member != 0) text.append(" at ").append(name_of(item.member));
  return text.append(": ").append(item.what);
}

}  // namespace

std::string replay_line(const result& of) {
  std::string line = "lifering-sim run " + of.scenario + " --seed " + std::to_string(of.seed);
  for (const auto& fault : of.masked)
    line.append(" --mask ").append(fault);
  return line;
}

std::string to_json(const result& of) {
  auto crashes = json::array();
  for (const auto& crash : of.crashes) {
    crashes.push_back({{"node", crash.member},
                       {"at_s", crash.at_s},
                       {"first_s", number_or_null(crash.first_s)},
                       {"all_s", number_or_null(crash.all_s)}});
  }
  auto expectations = json::array();
  for (const auto& item : of.expectations) {
    expectations.push_back(
        {{"line", item.line}, {"text", item.text}, {"met", item.met}, {"detail", item.detail}});
  }
  auto violations = json::array();
  for (const auto& item : of.violations) {
    const double at_s = std::chrono::duration<double>(item.at).count();
    violations.push_back({{"at_s", at_s}, {"node", item.member}, {"what", item.what}});
  }
  const json ring_versions{{"p50", of.ring_versions.percentile(50)},
                           {"p95", of.ring_versions.percentile(95)},
                           {"max", of.ring_versions.max()}};
  const json report{{"scenario", of.scenario},
                    {"seed", of.seed},
                    {"virtual_s", of.virtual_s},
                    {"wall_s", of.wall_s},
                    {"converged", of.converged},
                    {"agree_s", number_or_null(of.agree_s)},
                    {"crashes", crashes},
                    {"false_failures", of.false_failures},
                    {"false_failure_observers", of.false_failure_observers},
                    {"events", of.events},
                    {"fingerprints_max", of.max_fingerprints},
                    {"ring_versions", ring_versions},
                    {"packets_per_s", rate_json(of.packets_per_s)},
                    {"bytes_per_s", rate_json(of.bytes_per_s)},
                    {"largest_datagram", of.largest_datagram},
                    {"disagreement_s", of.disagreement_s},
                    {"expectations", expectations},
                    {"violations", violations},
                    {"trace", hex(of.trace)},
                    {"counters", of.counters}};
  return report.dump(-1, ' ', false, json::error_handler_t::replace);
}

std::string to_text(const result& of) {
  std::string text = of.scenario + ", seed " + std::to_string(of.seed) + "\n";
  text += formatted("  %.1f s in %.2f s of real time, trace ", of.virtual_s, of.wall_s);
  text.append(hex(of.trace)).append("\n");
  text.append(of.converged ? "  agreed" : "  not agreed");
  if (of.agree_s) text += formatted(", %.3f s after the last disturbance", *of.agree_s);
  text += formatted("; at most %llu concurrent rings, disagreement %.3f s\n",
                    static_cast<unsigned long long>(of.max_fingerprints), of.disagreement_s);
  for (const auto& crash : of.crashes) {
    text += formatted("  node-%u stopped at %.1f s: ", crash.member, crash.at_s);
    text.append(crash.first_s ? formatted("first %.3f s, ", *crash.first_s) : "never noticed, ");
    text.append(crash.all_s ? formatted("all %.3f s\n", *crash.all_s) : "not known to all\n");
  }
  text.append("  events:");
  for (const auto& [name, times] : of.events)
    if (times != 0) text.append(" ").append(name).append(" ").append(std::to_string(times));
  text += formatted("\n  false failures %llu; packets/s %.2f (p99 %llu, max %llu), bytes/s %.0f, ",
                    static_cast<unsigned long long>(of.false_failures), of.packets_per_s.mean(),
                    static_cast<unsigned long long>(of.packets_per_s.percentile(99)),
                    static_cast<unsigned long long>(of.packets_per_s.max()), of.bytes_per_s.mean());
  text +=
      formatted("largest datagram %llu\n", static_cast<unsigned long long>(of.largest_datagram));
  for (const auto& item : of.expectations) {
    text.append(item.met ? "  met    " : "  FAILED ").append(item.text);
    text.append(item.detail.empty() ? "" : ": ").append(item.detail).append("\n");
  }
  for (const auto& item : of.violations)
    text.append("  BROKEN ").append(violation_text(item)).append("\n");
  if (!of.passed()) text.append("  replay: ").append(replay_line(of)).append("\n");
  return text;
}

std::string first_fault(const result& of) {
  if (!of.violations.empty()) return violation_text(of.violations.front());
  for (const auto& item : of.expectations)
    if (!item.met) return item.text + ": " + item.detail;
  return {};
}

}  // namespace lifering::sim
