// Decides how requests travel between routers.
//
// A hop is encrypted if both routers have a channel ID in their records. Otherwise it is plaintext,
// and requires the recipient's secret, which is in its record only while it accepts such hops.
#pragma once

#include <string>
#include <utility>

#include "base/time.hpp"

namespace lifering::http_detail {

/// What a router publishes in its member's record.
struct hop_offer {
  std::string channel_id{};  ///< Empty if the router sends only plaintext.
  std::string secret{};      ///< Empty if the router accepts no plaintext.

  bool is_plaintext_only() const noexcept { return channel_id.empty() && !secret.empty(); }
  friend bool operator==(const hop_offer&, const hop_offer&) = default;
};

/// How to reach one peer.
struct hop {
  bool is_encrypted = false;
  std::string recipient{};  ///< The peer's channel ID or secret. Empty if there is no way.

  friend bool operator==(const hop&, const hop&) = default;
};

inline hop choose_hop(const hop_offer& sender, const hop_offer& recipient) {
  const bool is_encrypted = !sender.channel_id.empty() && !recipient.channel_id.empty();
  return {is_encrypted, is_encrypted ? recipient.channel_id : recipient.secret};
}

/// Keeps this router's offer. It accepts plaintext only while some router can send nothing else.
class hop_rule {
 public:
  /// Peers take a moment to learn of a change, and one that has left still finishes its requests.
  static constexpr std::chrono::seconds plaintext_grace{5};

  struct situation {
    bool encrypts = false;  ///< This member requires encryption, and has no sidecar.
    bool has_plaintext_only_peer = false;
  };

  explicit hop_rule(std::string channel_id) : channel_id_(std::move(channel_id)) {}

  /// Returns whether offer() has changed. A secret is never reused, since others may have seen it.
  bool advance(base::time_point now, situation current, auto make_secret) {
    const bool needs_plaintext = !current.encrypts || current.has_plaintext_only_peer;
    if (std::exchange(needed_plaintext_, needs_plaintext)) plaintext_end_ = now + plaintext_grace;
    hop_offer next{.channel_id = current.encrypts ? channel_id_ : std::string()};
    if (needs_plaintext || now < plaintext_end_)
      next.secret = offer_.secret.empty() ? make_secret() : offer_.secret;
    return std::exchange(offer_, next) != next;
  }

  const hop_offer& offer() const noexcept { return offer_; }

  /// It stays valid when it is no longer offered.
  const std::string& channel_id() const noexcept { return channel_id_; }

 private:
  std::string channel_id_;
  hop_offer offer_;
  bool needed_plaintext_ = false;
  base::time_point plaintext_end_ = base::time_point::min();
};

}  // namespace lifering::http_detail
