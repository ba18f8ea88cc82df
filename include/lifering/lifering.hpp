// All of lifering, except <lifering/asio.hpp> and <lifering/testing.hpp>. The headers of compat,
// balancer, control, ownership and shards are included if your program links those libraries.
//
// Most programs need only <lifering/cluster.hpp>, and those without a network <lifering/ring.hpp>.
#pragma once

#include <lifering/cluster.hpp>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/cluster/event.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/member.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/options.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/cluster/transport.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/error.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <lifering/ring.hpp>
#include <lifering/ring/claims.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/ring/placement.hpp>
#include <lifering/ring/weight.hpp>
#include <lifering/ring_client.hpp>

// Defined for programs that link lifering::compat.
#if defined(LIFERING_COMPAT)
#include <lifering/compat.hpp>
#endif

// Likewise for lifering::balancer.
#if defined(LIFERING_BALANCER)
#include <lifering/balancer.hpp>
#endif

// Likewise for lifering::control.
#if defined(LIFERING_CONTROL)
#include <lifering/control.hpp>
#endif

// Likewise for lifering::ownership and its stores.
#if defined(LIFERING_OWNERSHIP)
#include <lifering/ownership.hpp>
#endif
#if defined(LIFERING_KUBERNETES)
#include <lifering/ownership/kubernetes.hpp>
#endif
#if defined(LIFERING_POSTGRES)
#include <lifering/ownership/postgres.hpp>
#endif

// Likewise for lifering::shards.
#if defined(LIFERING_SHARDS)
#include <lifering/cache.hpp>
#include <lifering/shards.hpp>
#endif
