// A distributed hash table in which every request reaches the key's owner in one hop.
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <string>

class dht_member {
 public:
  explicit dht_member(const lifering::options& options) : cluster_(options) {
    // Listeners run one at a time, so the table needs no lock.
    messages_.on_query("put", [this](const lifering::incoming_query& query) {
      const auto equals = query.payload.find('=');
      table_[query.payload.substr(0, equals)] = query.payload.substr(equals + 1);
      query.respond("stored on " + cluster_.name()).or_throw();
    });
    messages_.on_query("get", [this](const lifering::incoming_query& query) {
      const auto found = table_.find(query.payload);
      query.respond(found == table_.end() ? "not found" : found->second).or_throw();
    });
    cluster_.start().or_throw();
  }

  std::size_t member_count() const { return cluster_.ring().size(); }
  std::string get(const std::string& key) { return query_owner(key, "get", key); }
  std::string put(const std::string& key, const std::string& value) {
    return query_owner(key, "put", key + '=' + value);
  }

 private:
  // The one hop: the owner is computed locally, and queried directly.
  std::string query_owner(const std::string& key, std::string topic, std::string payload) {
    const std::string owner = cluster_.owner(key).value().name;
    auto replies = messages_.query({topic, payload, {owner}}).or_throw();
    return replies.responses.contains(owner) ? replies.responses[owner] : "no response";
  }

  std::map<std::string, std::string> table_;
  lifering::cluster cluster_;
  lifering::messenger messages_{cluster_};
};

int main() {
  lifering::testing::network network;
  const auto options_for = [&](const char* name) {
    auto options = network.options(name);
    // Be slow to declare a member failed, since this example doesn't copy entries to a new owner.
    options.protocol.tolerated_outage = std::chrono::minutes(1);
    return options;
  };
  dht_member a(options_for("a"));
  dht_member b(options_for("b"));
  dht_member c(options_for("c"));
  const auto all_joined = [&] {
    return a.member_count() == 3 && b.member_count() == 3 && c.member_count() == 3;
  };
  if (!lifering::testing::eventually(all_joined)) return 1;

  std::cout << "a puts apple: " << a.put("apple", "red") << '\n';
  std::cout << "b gets apple: " << b.get("apple") << '\n';
  std::cout << "c gets lemon: " << c.get("lemon") << '\n';
}
