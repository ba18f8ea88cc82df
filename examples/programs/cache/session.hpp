// One client's connection. Pipelined commands run concurrently unless they have the same key, and
// are answered in order.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "command.hpp"
#include "server.hpp"

namespace memcache {

class session : public std::enable_shared_from_this<session> {
 public:
  session(client_socket socket, server& owner, worker& home);
  ~session();

  /// Does all that is possible now, and waits for what is needed next.
  void proceed();
  /// Takes no further command, and no longer waits for the client.
  void shut_down();

 private:
  struct reply {
    std::string text{};
    bool pending = false;
    std::string key{};  ///< Empty for a command that concerns all keys.
  };
  enum class step : std::uint8_t { taken, needs_input, blocked };

  step next_command();
  step retrieve();
  step change(command asked, std::size_t line_size);
  void administer(const command& asked);
  void request(const command& asked, std::string_view key, std::string body);
  bool may_start(std::string_view key) const;
  void answer(std::string_view text);
  void finish(reply& slot, std::string text);
  void read();
  bool write();

  client_socket socket_;
  server& server_;
  worker& home_;

  std::vector<char> buffer_;
  std::string_view input_;     ///< The part of `buffer_` that is not yet consumed.
  std::uint64_t to_skip_ = 0;  ///< The rest of an oversized data block.
  command retrieval_;          ///< Its keys are still to be requested, and lie in `buffer_`.
  std::deque<reply> replies_;  ///< Starts with a pending one.
  std::string output_;
  bool reading_ = false;
  bool writing_ = false;
  bool closing_ = false;
  bool shutting_down_ = false;
};

}  // namespace memcache
