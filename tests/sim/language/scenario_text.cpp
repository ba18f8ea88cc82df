// From a scenario back to text.
#include "sim/language/scenario.hpp"

namespace lifering::sim {
namespace {

using kind = scenario_action::kind;
using wanted = expectation::kind;

std::string in_quotes(const std::string& text) {
  return '"' + text + '"';
}

std::string window(const expectation& from) {
  return " within " + to_string(from.within) + " of " + to_string(from.moment);
}

std::string after(const expectation& from) {
  if (from.moment == base::duration::zero()) return {};
  return " after " + to_string(from.moment);
}

std::string settings_text(const scenario& from) {
  const network_options& network = from.profile.network;
  std::string text;
  text.append("nodes ")
      .append(std::to_string(from.member_count))
      .append(from.formed ? " formed\n" : "\n");
  text.append("profile ").append(from.profile_name).append("\n");
  for (const auto& line : from.adjustments)
    text.append(line).append("\n");
  text.append("seeds ").append(from.seeds.to_string()).append("\n");
  text.append("latency ").append(to_string(network.min_latency)).append("..");
  text.append(to_string(network.max_latency)).append("\n");
  if (from.start_apart != base::duration::zero()) {
    text.append("start ").append(to_string(from.start_apart)).append(" apart\n");
  }
  if (from.absent != member_set{}) text.append("absent ").append(from.absent.to_string() + '\n');
  if (from.joining != member_set{}) text.append("joining ").append(from.joining.to_string() + '\n');
  if (from.serving_when_joined != member_set{})
    text.append("serve-when-joined ").append(from.serving_when_joined.to_string() + '\n');
  if (from.proxied != member_set{}) text.append("proxied ").append(from.proxied.to_string() + '\n');
  if (from.is_encrypted) text.append("encrypted\n");
  if (network.loss != 0) text.append("loss ").append(probability_text(network.loss) + '\n');
  if (network.duplicate != 0) {
    text.append("duplicate ").append(probability_text(network.duplicate) + '\n');
  }
  if (network.reorder != 0) {
    text.append("reorder ").append(probability_text(network.reorder) + '\n');
  }
  if (network.bandwidth != 0) {
    text.append("bandwidth ").append(std::to_string(network.bandwidth) + '\n');
  }
  if (network.receive_buffer != network_options{}.receive_buffer) {
    text.append("buffer ").append(std::to_string(network.receive_buffer) + '\n');
  }
  if (from.zones != 0) text.append("zones ").append(std::to_string(from.zones) + '\n');
  return text;
}

std::string suffix_of(const misconfiguration& misconfig) {
  using wrong = misconfiguration::kind;
  if (misconfig.what == wrong::name) return " as " + std::to_string(misconfig.namesake);
  if (misconfig.what == wrong::transport) return " misconfigured transport";
  return misconfig ? " misconfigured" : "";
}

}  // namespace

std::string to_text(const scenario_action& from) {
  std::string text = "at ";
  text.append(to_string(from.at)).append(" ");
  const std::string targets = from.targets.to_string();
  switch (from.what) {
    case kind::crash:
      return text.append("crash ").append(targets);
    case kind::power_off:
      return text.append("power-off ").append(targets);
    case kind::cut:
    case kind::refuse:
    case kind::unroute:
      text.append(from.what == kind::cut      ? "cut "
                  : from.what == kind::refuse ? "refuse "
                                              : "unroute ");
      if (from.protocol == protocol::datagrams) text.append("datagrams ");
      if (from.protocol == protocol::streams) text.append("streams ");
      text.append(targets).append(from.flag ? " | " : " -> ");
      text.append(from.other.to_string());
      break;
    case kind::loss_out:
    case kind::loss_in:
      text.append("loss ").append(targets).append(from.what == kind::loss_in ? " in " : " out ");
      text.append(probability_text(from.loss));
      break;
    case kind::pause:
      text.append("pause ").append(targets);
      break;
    case kind::stutter:
      text.append("stutter ").append(targets).append(" awake ").append(to_string(from.awake));
      text.append(" asleep ").append(to_string(from.asleep));
      break;
    case kind::throttle:
      text.append("throttle ").append(targets).append(" to ").append(to_string(from.awake));
      text.append(" of ").append(to_string(from.awake + from.asleep));
      break;
    case kind::link:
      text.append("link ").append(targets).append(" | ").append(from.other.to_string());
      text.append(" latency ").append(to_string(from.link.min_latency));
      text.append("..").append(to_string(from.link.max_latency));
      if (from.link.bandwidth != 0)
        text.append(" bandwidth ").append(std::to_string(from.link.bandwidth));
      break;
    case kind::block:
      text.append("block ").append(targets);
      break;
    case kind::heal:
      return text.append("heal");
    case kind::start:
    case kind::restart:
      text.append(from.what == kind::start ? "start " : "restart ").append(targets);
      return text.append(from.flag ? " moved" : "").append(suffix_of(from.misconfig));
    case kind::readdress:
      return text.append("readdress ").append(targets).append(from.flag ? " unnoticed" : "");
    case kind::stale_flows:
      return text.append("stale-flows ").append(targets);
    case kind::reset:
      return text.append("reset ").append(targets);
    case kind::close:
      return text.append("close ").append(targets);
    case kind::leave:
      return text.append("leave ").append(targets);
    case kind::set_weight:
      return text.append("weight ").append(targets).append(" ").append(to_string(from.weight));
    case kind::metadata:
      return text.append("metadata ").append(targets).append(" ").append(in_quotes(from.text));
    case kind::uncordon:
      return text.append("uncordon ").append(targets);
    case kind::health:
      return text.append(from.flag ? "healthy " : "unhealthy ").append(targets);
    case kind::drain:
      return text.append("drain ").append(targets);
    case kind::broadcast:
      return text.append("broadcast ").append(targets).append(" ").append(in_quotes(from.text));
    case kind::force_leave:
      return text.append("force-leave ")
          .append(targets)
          .append(" by ")
          .append(from.other.to_string());
  }
  if (from.length) text.append(" for ").append(to_string(*from.length));
  return text;
}

std::string to_text(const expectation& from) {
  const std::string targets = from.targets.to_string();
  const std::string limit = std::to_string(from.limit);
  std::string text = "expect ";
  switch (from.what) {
    case wanted::agree:
      return text.append("agree").append(window(from));
    case wanted::no_false_failures:
      return text.append("no false failures").append(after(from));
    case wanted::no_suspicions:
      return text.append("no suspicions").append(after(from));
    case wanted::no_failures_of:
      return text.append("no failures of ").append(targets).append(after(from));
    case wanted::failed_everywhere:
      return text.append("failed ").append(targets).append(" everywhere").append(window(from));
    case wanted::left_everywhere:
      return text.append("left ").append(targets).append(" everywhere").append(window(from));
    case wanted::joined_everywhere:
      return text.append("joined ").append(targets).append(" everywhere").append(window(from));
    case wanted::drained_everywhere:
      return text.append("drained ").append(targets).append(" everywhere").append(window(from));
    case wanted::serving_everywhere:
      return text.append("serving ").append(targets).append(" everywhere").append(window(from));
    case wanted::known_everywhere:
      return text.append("known ").append(targets).append(" everywhere").append(window(from));
    case wanted::delivered_everywhere:
      text.append("delivered ").append(in_quotes(from.text));
      return text.append(" everywhere").append(window(from));
    case wanted::one_event_everywhere:
      text.append("one event about ").append(targets);
      return text.append(" everywhere after ").append(to_string(from.moment));
    case wanted::changes_at_most:
      text.append("at most ").append(limit).append(" changes of ").append(targets);
      return text.append(" everywhere").append(after(from));
    case wanted::ring_versions_at_most:
      return text.append("at most ").append(limit).append(" ring versions").append(after(from));
    case wanted::disagreement_at_most:
      text.append("at most ").append(to_string(from.within)).append(" disagreement");
      return text.append(after(from));
    case wanted::entries_at_most:
      return text.append("at most ").append(limit).append(" entries");
    case wanted::packets_at_most:
      text.append("at most ").append(limit).append(" packets per second");
      return text.append(after(from));
    case wanted::link_packets_at_most:
      text.append("at most ").append(limit).append(" packets per second on links");
      return text.append(after(from));
    case wanted::tcp_probes_at_most:
      return text.append("at most ")
          .append(limit)
          .append(" percent tcp probes")
          .append(after(from));
    case wanted::bytes_at_most:
      text.append("at most ").append(limit).append(" bytes per second");
      return text.append(after(from));
    case wanted::health_at_most:
      return text.append("at most ").append(limit).append(" health").append(after(from));
    case wanted::dampings_at_most:
      return text.append("at most ").append(limit).append(" flap dampings");
    case wanted::ready:
      return text.append("ready ").append(targets).append(window(from));
    case wanted::isolated:
      return text.append("isolated ").append(targets).append(window(from));
  }
  return text;
}

std::string to_text(const scenario& from) {
  std::string text = settings_text(from);
  for (const auto& item : from.actions)
    text.append(to_text(item)).append("\n");
  text.append("until ")
      .append(to_string(from.until))
      .append(from.ends_when_settled ? " or settled\n" : "\n");
  for (const auto& item : from.expectations)
    text.append(to_text(item)).append("\n");
  return text;
}

}  // namespace lifering::sim
