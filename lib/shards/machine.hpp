// One session of a node as a pure machine: it knows no socket, clock or thread.
//
// The caller sets the time, feeds any number of inputs, and then calls advance(); it also calls
// advance() at next_deadline(). Once members().must_rejoin(), it calls end() and makes a new
// machine.
#pragma once

#include "shards/router.hpp"
#include "shards/store/key_hash.hpp"

namespace lifering::shards::detail {

inline shard_id shard_of(std::string_view key, const options& settings) noexcept {
  return hashed_key(key).shard(settings.shard_bits);
}

class machine {
 public:
  /// `undone` is what take_undone_writes() of the previous session returned.
  machine(context shared, participant self, key_log undone = {});
  machine(const machine&) = delete;
  machine& operator=(const machine&) = delete;

  void set_time(instant now) { shared_.now = now; }
  /// Takes the inputs about gossip and connections.
  group& members() { return group_; }
  /// The message must have passed decode().
  void receive(session_id from, message incoming);
  void submit(request asked) { router_.submit(std::move(asked)); }
  /// Needs no advance() afterwards.
  std::optional<response> try_read(shard_id shard, std::string_view key, std::string_view body);

  void advance();
  instant next_deadline() const { return server_.turn_is_full() ? shared_.now : deadline_; }

  /// Whether ending now would cost no request and, if our weight is 0, no entry.
  bool can_end() const;
  /// Fails all requests, and says goodbye unless we must rejoin. No input may follow.
  void end();

  /// After end(): the keys that we wrote in a minority which has now lost. The winners hold values
  /// that these writes replaced, so the next session erases the keys there.
  key_log take_undone_writes();

  status describe() const;
  const replicator& shards() const { return shards_; }
  bool replicated(shard_id shard) const { return shards_.replicated(shard); }
  const std::vector<assignment>& table() const { return shards_.table(); }

 private:
  void handle(session_id from, message incoming);

  context shared_;
  group group_;
  replicator shards_{shared_, group_};
  server server_{shared_, group_, shards_};
  router router_{shared_, group_, shards_, server_};
  instant deadline_{};
};

}  // namespace lifering::shards::detail
