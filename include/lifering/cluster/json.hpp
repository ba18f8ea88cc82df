// A member as JSON, for programs that use nlohmann-json:
//
//     const nlohmann::json object = cluster.self();
//     const nlohmann::json array = cluster.owners(key, 3);
//
// The control address and lifering-agent print members in this form. This header doesn't include
// nlohmann-json, and needs no library to be linked.
#pragma once

#include <lifering/cluster/member.hpp>

namespace lifering {

/// nlohmann-json calls this function to convert a member. The fields have the names of those of
/// `member`, except that `metadata` is "meta". Texts may hold bytes that are not UTF-8, so call
/// dump() with `error_handler_t::replace`.
template <class Json>
void to_json(Json& object, const member& subject) {
  const auto thousandths = subject.weight.thousandths();
  object["name"] = subject.name;
  object["epoch"] = subject.epoch;
  object["address"] = subject.address.to_string();
  object["incarnation"] = subject.incarnation;
  object["state"] = to_string(subject.state);
  // A whole weight is written as 2 and not as 2.0.
  object["weight"] =
      thousandths % 1000 == 0 ? Json(thousandths / 1000) : Json(thousandths / 1000.0);
  object["zone"] = subject.zone;
  object["meta"] = subject.metadata;
  object["service"] = subject.service;
  object["phase"] = to_string(subject.phase);
  object["services"] = subject.services;
  object["version"] = subject.version;
}

}  // namespace lifering
