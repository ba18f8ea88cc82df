#include "net/dns/name_lookup.hpp"

// Newer versions of c-ares deprecate its functions for SRV records, but 1.18 has no others.
#define CARES_NO_DEPRECATED
#include <ares.h>
#include <arpa/nameser.h>

#include <algorithm>
#include <asio/error.hpp>
#include <asio/ip/udp.hpp>
#include <cstring>
#include <lifering/error.hpp>
#include <tuple>

#include "net/address.hpp"

namespace lifering::net {

name_lookup::name_lookup(const seed& name, const std::optional<endpoint>& server,
                         base::duration timeout)
    : deadline_(clock::now() + timeout),
      error_(asio::error::host_not_found),
      channel_(nullptr, ares_destroy) {
  ares_options options{};
  options.sock_state_cb = socket_changed;
  options.sock_state_cb_data = this;
  options.timeout = 1000;  // Milliseconds until a question is repeated; later repeats wait longer.
  int given = ARES_OPT_SOCK_STATE_CB | ARES_OPT_TIMEOUTMS;
  char dns_only[] = "b";  // In the notation of c-ares, "f" would add /etc/hosts.
  if (server) {
    options.lookups = dns_only;
    options.flags = ARES_FLAG_NOSEARCH;  // Some versions ignore it, so the domains are emptied too.
    given |= ARES_OPT_LOOKUPS | ARES_OPT_FLAGS | ARES_OPT_DOMAINS;
  }
  ares_channel made = nullptr;
  int status = ares_init_options(&made, &options, given);
  channel_.reset(made);
  if (status == ARES_SUCCESS && server)
    status = ares_set_servers_ports_csv(made, server->to_string().c_str());
  if (status != ARES_SUCCESS) {
    error_ = asio::error::no_recovery;
  } else if (name.is_service) {
    ++open_questions_;
    ares_search(made, name.host.c_str(), ns_c_in, ns_t_srv, service_answered, this);
  } else {
    look_up_host(name.host.c_str(), name.port);
  }
}

void name_lookup::look_up_host(const char* name, std::uint16_t port) {
  const ares_addrinfo_hints hints{0, AF_UNSPEC, SOCK_DGRAM, 0};
  hosts_.push_back({*this, port});
  ++open_questions_;
  ares_getaddrinfo(channel_.get(), name, nullptr, &hints, host_answered, &hosts_.back());
}

bool name_lookup::advance(int wait_milliseconds) {
  if (open_questions_ == 0) return true;
  auto polled = sockets_;  // A copy, because c-ares opens and closes sockets during the loop.
  ::poll(polled.data(), polled.size(), wait_milliseconds);
  for (const pollfd& each : polled) {
    ares_process_fd(channel_.get(), (each.revents & ~POLLOUT) != 0 ? each.fd : ARES_SOCKET_BAD,
                    (each.revents & POLLOUT) != 0 ? each.fd : ARES_SOCKET_BAD);
  }
  if (open_questions_ == 0) return true;
  if (clock::now() < deadline_) return false;
  error_ = errc::timed_out;
  return true;
}

std::vector<endpoint> name_lookup::addresses() const {
  std::vector<endpoint> all;
  for (const host& each : hosts_)
    all.insert(all.end(), each.found.begin(), each.found.end());
  return all;
}

void name_lookup::question_ended(int status) {
  --open_questions_;
  const bool is_definite =
      status == ARES_SUCCESS || status == ARES_ENOTFOUND || status == ARES_ENODATA;
  if (!is_definite) error_ = asio::error::host_not_found_try_again;
}

void name_lookup::socket_changed(void* lookup, int socket, int reads, int writes) {
  auto& sockets = static_cast<name_lookup*>(lookup)->sockets_;
  std::erase_if(sockets, [socket](const pollfd& each) { return each.fd == socket; });
  const int events = (reads != 0 ? POLLIN : 0) | (writes != 0 ? POLLOUT : 0);
  if (events != 0) sockets.push_back({socket, static_cast<short>(events), 0});
}

void name_lookup::host_answered(void* asked, int status, int, ares_addrinfo* answer) {
  auto& [self, port, found] = *static_cast<host*>(asked);
  self.question_ended(status);
  if (answer == nullptr) return;
  for (const auto* each = answer->nodes; each != nullptr; each = each->ai_next) {
    asio::ip::udp::endpoint address;
    std::memcpy(address.data(), each->ai_addr, each->ai_addrlen);
    address.port(port);
    found.push_back(from_asio(address));
    self.deadline_ = std::min(self.deadline_, clock::now() + patience_for_more);
  }
  ares_freeaddrinfo(answer);
}

void name_lookup::service_answered(void* lookup, int status, int, unsigned char* answer, int size) {
  auto& self = *static_cast<name_lookup*>(lookup);
  ares_srv_reply* first = nullptr;
  if (status == ARES_SUCCESS) status = ares_parse_srv_reply(answer, size, &first);
  self.question_ended(status);
  std::vector<const ares_srv_reply*> records;
  for (const auto* each = first; each != nullptr; each = each->next) {
    // A record with an empty target says that the service is not available (RFC 2782).
    if (each->port != 0 && *each->host != '\0') records.push_back(each);
  }
  // We contact all hosts anyway, so priority (lowest first) and weight only decide the order.
  std::ranges::stable_sort(records, {},
                           [](auto* each) { return std::tuple(each->priority, -each->weight); });
  records.resize(std::min(records.size(), hosts_max));
  for (const auto* each : records)
    self.look_up_host(each->host, each->port);
  ares_free_data(first);
}

}  // namespace lifering::net
