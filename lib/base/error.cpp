#include <lifering/error.hpp>
#include <lifering/weight.hpp>
#include <memory>
#include <sstream>

namespace lifering {
namespace {

class category final : public std::error_category {
 public:
  const char* name() const noexcept override { return "lifering"; }

  std::string message(int value) const override { return text(static_cast<errc>(value)); }

 private:
  static const char* text(errc value) {
    switch (value) {
      case errc::empty_name:
        return "the name is empty; it takes 1 to 255 bytes";
      case errc::name_too_long:
        return "the name is longer than 255 bytes";
      case errc::empty_cluster_id:
        return "the cluster id is empty; it takes 1 to 64 bytes";
      case errc::cluster_id_too_long:
        return "the cluster id is longer than 64 bytes";
      case errc::zone_too_long:
        return "the zone is longer than 64 bytes";
      case errc::service_too_long:
        return "the service address is longer than 255 bytes";
      case errc::metadata_too_large:
        return "the metadata is larger than the limit";
      case errc::message_too_large:
        return "the message is too large to be sent by this function";
      case errc::invalid_address:
        return "not an address that a member can have";
      case errc::invalid_seed:
        return "not a seed; it takes HOST:PORT, HOST, [IPV6]:PORT or srv:SERVICE";
      case errc::invalid_weight:
        return "not a weight; it takes 0 or 0.01 to 1000000";
      case errc::invalid_option:
        return "an option is out of its range";
      case errc::invalid_placement:
        return "not a placement, or impossible parameters of one";
      case errc::too_many_points:
        return "the ring would have more points than the limit";
      case errc::duplicate_node:
        return "the ring holds a node of that name already";
      case errc::unknown_node:
        return "the ring holds no node of that name";
      case errc::empty_key:
        return "an empty key has no owner";
      case errc::unknown_member:
        return "no member of that name is known";
      case errc::not_started:
        return "the cluster object was not started";
      case errc::already_started:
        return "the cluster object was started before";
      case errc::stopped:
        return "the cluster object was stopped";
      case errc::busy:
        return "a queue or limit is full at the moment; try again later";
      case errc::would_deadlock:
        return "a waiting call on a thread of the executor that has to do the work; use the "
               "asynchronous one";
      case errc::address_in_use:
        return "another process holds the address";
      case errc::no_seed_answered:
        return "no seed answered in time";
      case errc::timed_out:
        return "the deadline passed";
      case errc::canceled:
        return "the operation was canceled";
      case errc::unreachable:
        return "nobody is reachable there";
      case errc::not_a_member:
        return "the process at that address is no member of a lifering cluster";
      case errc::wrong_cluster:
        return "the seed belongs to another cluster";
      case errc::wrong_version:
        return "the seed speaks another protocol version";
      case errc::wrong_placement:
        return "the seed places keys by another placement";
      case errc::name_in_use:
        return "a running member already has this name";
      case errc::too_many_members:
        return "the cluster is at its limit of members";
      case errc::wrong_key:
        return "the peer holds no key of ours, or only one side encrypts its packets";
      case errc::not_listening:
        return "the application of that member takes no messages";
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
  static const category instance;
  return instance;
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
