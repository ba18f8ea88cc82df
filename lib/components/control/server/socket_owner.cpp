#include "control/server/socket_owner.hpp"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cstdint>
#include <cstring>
#include <fstream>

#include "base/system/descriptor.hpp"
#include "base/system/socket_address.hpp"

namespace lifering::control {
namespace {

endpoint address_of(int socket, int (*get_name)(int, sockaddr*, socklen_t*)) {
  sockaddr_storage storage{};
  socklen_t size = sizeof storage;
  auto* const address = reinterpret_cast<sockaddr*>(&storage);
  base::checked(get_name(socket, address, &size));
  return base::socket_address::to_endpoint(address).value_or(endpoint{});
}

/// Asks for the one socket that is connected from `source` to `destination`.
inet_diag_req_v2 query_for(const endpoint& source, const endpoint& destination) {
  inet_diag_req_v2 query{};
  query.sdiag_family = source.is_v4() ? AF_INET : AF_INET6;
  query.sdiag_protocol = IPPROTO_TCP;
  query.id.idiag_sport = htons(source.port);
  query.id.idiag_dport = htons(destination.port);
  const std::size_t size = source.is_v4() ? sizeof(in_addr) : sizeof(in6_addr);
  const std::size_t offset = source.bytes.size() - size;
  std::memcpy(query.id.idiag_src, &source.bytes[offset], size);
  std::memcpy(query.id.idiag_dst, &destination.bytes[offset], size);
  query.id.idiag_cookie[0] = query.id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  return query;
}

/// In a user namespace, the kernel reports each user without a mapping as the overflow user.
bool may_be_unmapped(uid_t user) {
  constexpr uid_t usual_overflow_user = 65534;
  uid_t overflow_user = 0;
  if (!(std::ifstream("/proc/sys/kernel/overflowuid") >> overflow_user))
    overflow_user = usual_overflow_user;
  std::uint64_t inside = 0, outside = 0, mapped_users = 0;
  std::ifstream("/proc/self/uid_map") >> inside >> outside >> mapped_users;
  return user == overflow_user && mapped_users != UINT32_MAX;
}

template <class Payload>
struct netlink_message {
  nlmsghdr header;
  Payload payload;
};

}  // namespace

std::optional<uid_t> owner_of_other_end(int socket) try {
  const netlink_message<inet_diag_req_v2> query{
      {sizeof query, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0},
      query_for(address_of(socket, ::getpeername), address_of(socket, ::getsockname))};
  const base::descriptor kernel(
      ::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG));
  base::checked(::send(kernel.get(), &query, sizeof query, 0));
  netlink_message<inet_diag_msg> reply{};  // The kernel has queued it during the send().
  base::checked(::recv(kernel.get(), &reply, sizeof reply, 0));

  // A closed socket has no inode, and reports root as its user. If the socket is gone altogether,
  // the kernel returns any that listens on its port.
  const inet_diag_msg& found = reply.payload;
  if (reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY || found.idiag_inode == 0 ||
      found.idiag_state == TCP_LISTEN || may_be_unmapped(found.idiag_uid))
    return std::nullopt;
  return found.idiag_uid;
} catch (const std::system_error&) {
  return std::nullopt;
}

}  // namespace lifering::control
