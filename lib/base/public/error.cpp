#include <lifering/error.hpp>
#include <lifering/ring/weight.hpp>
#include <memory>
#include <sstream>
#include <utility>

namespace lifering {
namespace {

constexpr std::pair<errc, const char*> descriptions[]{
    {errc::empty_name, "the name is empty; it takes 1 to 255 bytes"},
    {errc::name_too_long, "the name is longer than 255 bytes"},
    {errc::empty_cluster_id, "the cluster id is empty; it takes 1 to 64 bytes"},
    {errc::cluster_id_too_long, "the cluster id is longer than 64 bytes"},
    {errc::zone_too_long, "the zone is longer than 64 bytes"},
    {errc::service_too_long, "the service address is longer than 255 bytes"},
    {errc::metadata_too_large, "the metadata is larger than the limit"},
    {errc::message_too_large, "the message is too large to be sent by this function"},
    {errc::invalid_address, "not an address that a member can have"},
    {errc::invalid_seed, "not a seed; it takes HOST:PORT, HOST, [IPV6]:PORT or srv:SERVICE"},
    {errc::invalid_weight, "not a weight; it takes 0 or 0.01 to 1000000"},
    {errc::invalid_option, "an option is out of its range"},
    {errc::invalid_placement, "not a placement, or impossible parameters of one"},
    {errc::too_many_points, "the ring would have more points than the limit"},
    {errc::duplicate_node, "the ring holds a node of that name already"},
    {errc::unknown_node, "the ring holds no node of that name"},
    {errc::empty_key, "an empty key has no owner"},
    {errc::unknown_member, "no member of that name is known"},
    {errc::not_found, "the key has no value"},
    {errc::not_started, "the cluster object was not started"},
    {errc::already_started, "the cluster object was started before"},
    {errc::stopped, "the object was stopped or destroyed"},
    {errc::busy, "a queue or limit is full at the moment; try again later"},
    {errc::would_deadlock, "the call would block the thread that has to do its work"},
    {errc::address_in_use, "another process holds the address"},
    {errc::no_seed_answered, "no seed answered in time"},
    {errc::timed_out, "the deadline passed"},
    {errc::canceled, "the operation was canceled"},
    {errc::unreachable, "nobody is reachable there"},
    {errc::not_a_member, "the process at that address is not a member of a lifering cluster"},
    {errc::wrong_cluster, "the seed belongs to another cluster"},
    {errc::wrong_version, "the seed speaks another protocol version"},
    {errc::wrong_placement, "the seed places keys by another placement"},
    {errc::name_in_use, "a running member already has this name"},
    {errc::too_many_members, "the cluster is at its limit of members"},
    {errc::wrong_key, "the peer holds no key of ours, or only one side encrypts its packets"},
    {errc::wrong_transport,
     "the peer uses another transport, or the transport rejected the connection"},
    {errc::not_listening, "the application of that member takes no messages"},
    {errc::invalid_claim, "a pinned key or a claimed segment is outside its range"},
    {errc::too_many_claims, "the member's record has no room for more pins or claims"},
    {errc::pin_conflict, "another key of that segment is pinned to another member"},
    {errc::too_many_rings, "this member uses as many service rings as it can"},
    {errc::keys_lost, "some keys were lost without a release"},
    {errc::idempotency_key_reused, "the idempotency key was used for a different request"},
};

class category final : public std::error_category {
 public:
  const char* name() const noexcept override { return "lifering"; }

  std::string message(int value) const override {
    for (const auto& [code, text] : descriptions) {
      if (static_cast<int>(code) == value) return text;
    }
    return "unknown error";
  }
};

/// An exception whose what() is our message alone; std::system_error would append the description
/// of the code. The message is shared, because copying an exception must not throw.
class explained_error final : public std::system_error {
 public:
  explained_error(std::error_code error, const std::string& message)
      : system_error(error), text_(std::make_shared<const std::string>(message)) {}

  const char* what() const noexcept override { return text_->c_str(); }

 private:
  std::shared_ptr<const std::string> text_;
};

}  // namespace

const std::error_category& error_category() noexcept {
  static const category the_category;
  return the_category;
}

void throw_if(const std::optional<problem>& found) {
  if (found) throw explained_error(found->code, found->text);
}

void result<void>::or_throw() const {
  if (error) throw explained_error(error, message.empty() ? error.message() : message);
}

void weight::throw_invalid(double value) {
  std::ostringstream message;
  message << "the weight is " << value << "; 0, or 0.01 to 1000000, would be right";
  throw explained_error(errc::invalid_weight, message.str());
}

}  // namespace lifering
