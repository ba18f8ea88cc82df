// What a member reports about its tenants: its health, its log lines and its metrics.
#include "tenants/health.hpp"

#include "support/catch.hpp"

namespace lifering_test::reporting {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using base::time_point;

struct health_fixture {
  /// An empty key stands for a different tenant each time.
  void end_requests(int count, std::error_code error, const std::string& key = "") {
    for (int i = 0; i < count; ++i) {
      member.requests().record(operation::change, key.empty() ? std::to_string(++last_key) : key,
                               error ? failure(error, "why") : result<>(), 3ms, now);
    }
  }
  health::report report() { return member.evaluate(current, now); }

  std::vector<std::string> lines;
  health member{base::logger([this](log_level, std::string_view line) { lines.emplace_back(line); },
                             log_level::debug)};
  health::conditions current;
  time_point now{100s};
  int last_key = 0;
};

TEST_CASE("a member is unhealthy while more than 5% of its recent requests have failed") {
  health_fixture at;
  at.end_requests(950, {});
  at.end_requests(51, GENERATE(errc::busy, errc::timed_out, errc::unreachable));
  CHECK(at.report().text == "");  // The worst tenant doesn't count.
  at.end_requests(1, errc::busy);
  at.now += 9999ms;
  CHECK(at.report().is_unhealthy());
  CHECK(at.report().text == "52 of 1002 requests failed in the last 10 s; why");
  CHECK(at.lines == std::vector{at.report().text});
  at.now += 1ms;
  CHECK(at.report().text == "");
}

TEST_CASE("a few timeouts, rejections and cancellations are not reported") {
  health_fixture at;
  at.end_requests(3, errc::timed_out);
  CHECK(at.report().text == "");
  at.end_requests(100, make_error_code(std::errc::invalid_argument));
  at.end_requests(100, errc::canceled);
  CHECK(at.report().text == "");
}

TEST_CASE("one flooded tenant is reported by name, and the member stays healthy") {
  health_fixture at;
  for (int second = 0; second < 30; ++second, at.now += 1s) {
    at.end_requests(300, {});
    at.end_requests(1, errc::timed_out);
    at.end_requests(699, errc::busy, "hot");
  }
  CHECK(at.report().kind == error_kind::tenant);
  CHECK_FALSE(at.report().is_unhealthy());
  CHECK(at.report().text ==
        "6300 of 9000 requests failed in the last 10 s, mostly for tenant \"hot\"; why");
  at.end_requests(200, errc::busy);
  CHECK(at.report().is_unhealthy());
}

TEST_CASE("the health report shows the most severe error, and every kind of error is logged") {
  health_fixture at;
  at.member.add_error(error_kind::other, "a stranger", at.now);
  CHECK(at.report().text == "a stranger");
  at.current.hung_tenant = "acme";
  CHECK(at.report().text == "a method of tenant \"acme\" has not returned for 10 s");
  CHECK_FALSE(at.report().is_unhealthy());
  at.member.add_error(error_kind::network, "a firewall", at.now);
  CHECK(at.report().is_unhealthy());
  at.current.store_error = "down";
  CHECK(at.report().text == "down");
  at.member.add_notice({holder::notice::kind::rollback}, "acme", at.now);
  CHECK(at.report().kind == error_kind::data_loss);
  CHECK(at.lines.size() == 5);
  at.current = {};
  at.now += 10s;
  CHECK(at.report().text == "");
}

TEST_CASE(
    "store errors are blamed on the store only once a second tenant fails, and until a save "
    "succeeds") {
  health_fixture at;
  const auto kind_after = [&](holder::notice::kind type, const std::string& key) {
    at.member.add_notice({type, "why"}, key, at.now);
    return at.report().kind;
  };
  CHECK(kind_after(holder::notice::kind::store_error, "a") == error_kind::tenant);
  CHECK(kind_after(holder::notice::kind::store_error, "a") == error_kind::tenant);
  CHECK(kind_after(holder::notice::kind::store_error, "b") == error_kind::store);
  CHECK(kind_after(holder::notice::kind::saved, "c") == error_kind::tenant);
}

TEST_CASE("the metrics count requests by operation and result, with a latency histogram") {
  request_stats stats;
  stats.record(operation::read, "a", {}, 1ms, {});
  stats.record(operation::change, "a", lifering::failure(errc::busy), 1001us, {});
  stats.record(operation::change, "a", lifering::failure(std::errc::not_supported), 20s, {});
  stats.record(operation::erase, "a", lifering::failure(errc::internal_error), 0s, {});
  std::vector<metric> all;
  stats.add_metrics("carts", all);
  std::map<std::string, double> values;
  for (const metric& each : all) {
    std::string name = each.name.substr(each.name.rfind('_') + 1);
    for (const auto& [label, value] : each.labels)
      name += ' ' + value;
    values[name] = each.value;
  }
  CHECK(values.at("requests carts read ok") == 1);
  CHECK(values.at("requests carts change ok") == 0);
  CHECK(values.at("requests carts change busy") == 1);
  CHECK(values.at("requests carts change rejected") == 1);
  CHECK(values.at("requests carts erase error") == 1);
  CHECK(values.at("bucket carts read 0.001") == 1);
  CHECK(values.at("bucket carts change 0.001") == 0);
  CHECK(values.at("bucket carts change 15") == 1);
  CHECK(values.at("bucket carts change +Inf") == 2);
  CHECK(values.at("count carts change") == 2);
  CHECK(values.at("sum carts change") == Approx(20.001001));
}

}  // namespace
}  // namespace lifering_test::reporting
