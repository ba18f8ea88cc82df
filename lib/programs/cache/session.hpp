// One client's connection. Pipelined commands run concurrently unless they have the same key, and
// are answered in order.
//
// A session has memory of its own for one command with a small value, so such a command never waits
// for other clients. Everything beyond that is borrowed from the worker before it is used. Since
// the size of a value isn't known beforehand, a retrieval says how much room it has. If the value
// is larger, the key's owner answers with its size, and the retrieval is repeated with enough room.
#pragma once

#include <array>
#include <asio/ip/tcp.hpp>
#include <bitset>
#include <chrono>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "protocol.hpp"
#include "server.hpp"

namespace memcache {

using client_socket = asio::basic_stream_socket<asio::ip::tcp, executor>;

class session : public std::enable_shared_from_this<session> {
 public:
  using time_point = std::chrono::steady_clock::time_point;

  /// The memory that a session may take without borrowing, this object included.
  static constexpr std::size_t own_memory = 8 << 10;

  session(client_socket socket, server& owner, worker& home);
  ~session();

  /// Does all that is possible now, and waits for what is needed next.
  void proceed();
  /// Takes no further command, and no longer waits for the client.
  void shut_down();
  /// Whether the client holds borrowed memory, or waits for some, and has been failing to read or
  /// to send since before `limit`. Bytes that it does read or send make up for some of that time.
  bool stalled_before(time_point limit);

 private:
  enum class stage : std::uint8_t { needs_memory, receiving, running, done };
  enum class step : std::uint8_t { taken, needs_input, blocked, has_had_its_turn };

  struct operation {
    command asked;
    stage at = stage::running;
    std::size_t reserved = 0;  ///< Its part of `held_`.
    std::string bytes{};       ///< The request while it is received, and later the answer.
  };

  // From the input to a request.
  step next_command();
  step receive_data();
  bool may_start(const command& asked) const;
  std::size_t bit_of(const std::string& key) const;
  void start(operation& next);
  void refuse(operation& next);
  void administer(operation& next);
  void execute(operation& next);
  void submit(operation& next, std::string request);
  void send_reads();

  // From an answer to the output.
  void complete(operation& finished, std::string bytes);
  void take_response(operation& finished, lifering::result<std::string>&& response);
  void resume();

  // Memory.
  bool try_reserve(std::size_t bytes);
  bool try_make_room(operation& needy, std::size_t value_size);
  void execute_with_room(operation& needy, std::size_t value_size);
  void wait_for_room();
  void release(std::size_t bytes);

  void read();
  bool write();

  client_socket socket_;
  server& server_;
  worker& home_;
  std::unique_ptr<protocol> protocol_;

  std::array<char, command_size_max> buffer_;
  std::string_view input_;            ///< The part of `buffer_` that is not yet consumed.
  std::uint64_t to_skip_ = 0;         ///< The rest of the data of a refused command.
  std::size_t to_receive_ = 0;        ///< The rest of the data of the last operation.
  std::optional<command> parsed_;     ///< A command that can't start yet.
  std::deque<operation> operations_;  ///< In the order of replies. The first isn't done.
  /// Has the bit of each operation's key, and maybe others. Few commands then need a search.
  std::bitset<2048> keys_in_use_;
  /// Gets for other instances, and their operations. They are sent together, in the same turn.
  std::vector<std::pair<std::string, std::string>> unsent_reads_;
  std::vector<operation*> unsent_readers_;
  std::string output_;

  std::size_t held_ = 0;         ///< Bytes for the operations and the output.
  std::size_t output_held_ = 0;  ///< The output's part of `held_`.
  std::size_t borrowed_ = 0;
  std::size_t usual_size_ = 0;  ///< Room that would have sufficed for the latest values.
  std::size_t work_done_ = 0;   ///< In this turn, counted in bytes.
  /// Shared by the commands that have arrived together, until one of them gets its memory.
  time_point borrowing_deadline_ = time_point::max();
  time_point receiving_since_ = time_point::max();
  time_point writing_since_ = time_point::max();

  bool reading_ = false;  ///< Or waiting for its next turn.
  bool writing_ = false;
  bool borrowing_ = false;
  bool closing_ = false;
  bool shutting_down_ = false;
};

}  // namespace memcache
