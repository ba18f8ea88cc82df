// All of lifering, except <lifering/asio.hpp> and <lifering/testing.hpp>. The headers of compat,
// balancer, control, ownership and shards are included if your program links those libraries.
//
// Most programs need only <lifering/cluster.hpp>, and those without a network <lifering/ring.hpp>.
#pragma once

#include <lifering/claims.hpp>
#include <lifering/cluster.hpp>
#include <lifering/config.hpp>
#include <lifering/endpoint.hpp>
#include <lifering/error.hpp>
#include <lifering/event.hpp>
#include <lifering/extension.hpp>
#include <lifering/hash.hpp>
#include <lifering/keyring.hpp>
#include <lifering/lease_store.hpp>
#include <lifering/member.hpp>
#include <lifering/message.hpp>
#include <lifering/messenger.hpp>
#include <lifering/metrics.hpp>
#include <lifering/monitor.hpp>
#include <lifering/options.hpp>
#include <lifering/placement.hpp>
#include <lifering/ring.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/routing.hpp>
#include <lifering/transport.hpp>
#include <lifering/weight.hpp>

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
#include <lifering/kubernetes.hpp>
#endif
#if defined(LIFERING_POSTGRES)
#include <lifering/postgres.hpp>
#endif

// Likewise for lifering::shards.
#if defined(LIFERING_SHARDS)
#include <lifering/cache.hpp>
#include <lifering/shards.hpp>
#endif
