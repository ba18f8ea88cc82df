// Converts copies and changes to and from the messages of a link.
#pragma once

#include <cstdint>
#include <string>

#include "handoff/handoff.pb.h"
#include "handoff/state/context.hpp"
#include "handoff/state/copy.hpp"

namespace lifering::handoff_detail {

void encode(const version_vector& clock, pb::Clock& out);
void encode(const history& past, pb::Copy& out);
void encode(const std::string& key, const record& object, pb::Object& out);
void encode(const change& made, pb::Change& out);

// These accept any message, and ignore what exceeds a limit.

version_vector decode(const pb::Clock& in);
history decode(const pb::Copy& in, const peer_clock& sender, instant now);
/// Takes the message's key and value. The segment is not set.
change decode(pb::Object& in, const peer_clock& sender, instant now);
change decode(pb::Change& in, const peer_clock& sender, instant now);

}  // namespace lifering::handoff_detail
