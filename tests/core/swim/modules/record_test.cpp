// Records preserve fields of any size, and share no memory with their input.
#include "swim/values/record.hpp"

#include <string>

#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::swim;

namespace {

record_fields with_texts(std::size_t name, std::size_t zone, std::size_t service,
                         std::size_t metadata, std::size_t unknown) {
  record_fields result;
  result.name.assign(name, 'n');
  result.zone.assign(zone, 'z');
  result.service.assign(service, 's');
  if (service != 0) result.services = {{std::string(service, 'k'), result.service}};
  result.metadata.assign(metadata, 'm');
  if (metadata != 0) result.claims = {.pins = {{"key", 1}}, .segments = {7, 70000}};
  if (zone != 0) result.version.assign(max_version, 'v');
  result.unknown_fields.assign(unknown, 'u');
  return result;
}

}  // namespace

TEST_CASE("a record preserves every field at its minimum and maximum size", "[swim][record]") {
  // Catch2 3 prints what it generates, and this program lacks the layer that prints a member.
  const record_fields cases[] = {
      with_texts(0, 0, 0, 0, 0), with_texts(1, 0, 3, 0, 5), with_texts(1, 2, 0, 4, 0),
      with_texts(max_name, max_zone, max_service, max_metadata, max_unknown_fields)};
  record_fields original = cases[GENERATE(0, 1, 2, 3)];
  original.epoch = ~std::uint64_t{0};
  original.incarnation = ~std::uint64_t{0} - 1;
  original.broadcasts = ~std::uint64_t{0} - 3;
  original.address = *endpoint::parse("[fe80::1%7]:65535");
  original.weight = *weight::parse("100");
  original.state = GENERATE(member_state::alive, member_state::suspect, member_state::failed,
                            member_state::left);
  original.phase = GENERATE(member_phase::serving, member_phase::joining, member_phase::draining);

  const record_ptr kept = make_record(original);
  const record_fields back = fields_of(*kept);
  CHECK((static_cast<const member&>(back) == original));
  CHECK((to_member(*kept) == original));
  CHECK(back.broadcasts == original.broadcasts);
  CHECK(back.unknown_fields == original.unknown_fields);
  CHECK(kept->present() == original.present());
}

TEST_CASE("records are equal if all their fields are", "[swim][record]") {
  const record_fields same = with_texts(3, 3, 3, 3, 3);
  const record_ptr one = make_record(same);
  CHECK(*one == *make_record(same));
  const auto differs = [&](auto change) {
    record_fields other = same;
    change(other);
    return *make_record(other) != *one;
  };
  CHECK(differs([](record_fields& r) { r.name = "nnm"; }));
  CHECK(differs([](record_fields& r) { r.zone = "zz"; }));
  CHECK(differs([](record_fields& r) { r.service = ""; }));
  CHECK(differs([](record_fields& r) { r.services["http"] = ""; }));
  CHECK(differs([](record_fields& r) { r.metadata = "mmmm"; }));
  CHECK(differs([](record_fields& r) { r.unknown_fields = "x"; }));
  CHECK(differs([](record_fields& r) { r.epoch = 9; }));
  CHECK(differs([](record_fields& r) { r.incarnation = 9; }));
  CHECK(differs([](record_fields& r) { r.broadcasts = 9; }));
  CHECK(differs([](record_fields& r) { r.address.port = 9; }));
  CHECK(differs([](record_fields& r) { r.weight = *weight::parse("2"); }));
  CHECK(differs([](record_fields& r) { r.phase = member_phase::draining; }));
  // Moving the boundary between two fields changes the record, although the concatenated bytes are
  // the same.
  CHECK(differs([](record_fields& r) { r.name = "nnnz", r.zone = "zz"; }));
}

TEST_CASE("a wildcard in a service address follows a change of the member's address",
          "[swim][record]") {
  record_fields content;
  content.name = "a";
  content.service = "0.0.0.0:80";
  for (const std::string host : {"10.0.0.1", "[2001:db8::1]"}) {
    content.address = *lifering::endpoint::parse(host + ":7946");
    const record_ptr kept = make_record(content);
    CHECK(to_member(*kept).service == host + ":80");
    content = fields_of(*kept);
  }
}

TEST_CASE("with_state() copies a record only if its incarnation or state differs",
          "[swim][record]") {
  record_fields content = with_texts(5, 4, 3, 2, 1);
  content.incarnation = 4;
  const record_ptr kept = make_record(content);
  CHECK(with_state(kept, 4, member_state::alive) == kept);
  CHECK(kept->owners() == 1);

  content.incarnation = 6;
  content.state = member_state::suspect;
  CHECK((to_member(*with_state(kept, 6, member_state::suspect)) == content));
  CHECK(kept->incarnation == 4);
}

TEST_CASE(
    "claims survive a round trip, and corrupt encodings are rejected or re-encode identically",
    "[swim][record]") {
  record_fields original;
  original.claims = {.pins = {{"a", 0}, {"b", 258}, {"key", max_pin_generation}},
                     .segments = {0, 0x3fffff},
                     .dedicated = true,
                     .claims_only = true};
  const std::string text(make_record(original)->text(text_field::claims));
  CHECK(text.size() == encoded_claims_size(original.claims));
  CHECK((fields_of(*make_record(original)) == original));
  const auto check = [](const std::string& damaged) {
    record_fields read;
    if (from_text(damaged, read.claims))
      REQUIRE(make_record(read)->text(text_field::claims) == damaged);
  };
  for (std::size_t at = 0; at < text.size(); ++at) {
    check(text.substr(0, at));
    for (int byte = 0; byte < 256; ++byte)
      check(std::string(text).replace(at, 1, 1, static_cast<char>(byte)));
  }
}

TEST_CASE("same_for_application() detects a change to any text field, and ignores internal fields",
          "[swim][record]") {
  const record_fields original = with_texts(3, 3, 3, 3, 3);
  const record_ptr before = make_record(original);
  record_fields changed = original;
  changed.incarnation = changed.broadcasts = 9;
  changed.unknown_fields = "x";
  CHECK(same_for_application(*before, *make_record(changed)));
  for_each_text<member>(changed, [&](const text_description& about, auto& value) {
    value = std::remove_reference_t<decltype(value)>();
    CHECK(make_record(changed)->text(about.field).empty());
    CHECK_FALSE(same_for_application(*before, *make_record(changed)));
    changed = original;
  });
}

TEST_CASE("encoded claims are accepted up to each limit, and only in ascending order",
          "[swim][record]") {
  using namespace std::string_literals;
  const auto encoded = [](unsigned flags, const std::string& segments, const std::string& pins) {
    return std::string{static_cast<char>(flags), static_cast<char>(segments.size())} + segments +
           pins;
  };
  const auto segments = [](std::size_t count) {
    std::string text;
    for (std::size_t i = 0; i < count; ++i)
      text += "\0\0"s + static_cast<char>(i);
    return text;
  };
  const auto pin = [](char key) { return "\1"s + key + std::string(6, '\1'); };
  const std::pair<std::string, bool> cases[] = {
      {encoded(0xc0, "", ""), true},
      {encoded(0xc1, "", ""), false},
      {encoded(0, segments(max_claimed_segments), ""), true},
      {encoded(0, segments(max_claimed_segments + 1), ""), false},
      {encoded(0, segments(1) + segments(1), ""), false},
      {encoded(0, "", pin('k') + pin('l')), true},
      {encoded(0, "", pin('k') + pin('k')), false},
      {encoded(0, "", '\0' + std::string(6, '\1')), false},  // An empty key.
      {"", true},
      {encoded(0, "", ""), false}};
  for (std::size_t i = 0; i < std::size(cases); ++i) {
    CAPTURE(i);
    ring_claims claims{.pins = {{"left from before", 0}}};
    CHECK(from_text(cases[i].first, claims) == cases[i].second);
  }
}

TEST_CASE("services are accepted up to each limit, and each name only once", "[swim][record]") {
  const std::string longest(max_service, 's');
  const auto filling = [&](std::size_t extra) {
    return service_map{{"a", longest},
                       {"b", longest},
                       {"c", std::string(max_services - 2 * max_service - 9 + extra, 's')}};
  };
  const std::pair<service_map, bool> cases[] = {{service_map{{longest, longest}}, true},
                                                {service_map{{longest + "s", ""}}, false},
                                                {service_map{{"a", longest + "s"}}, false},
                                                {service_map{{"", "s"}}, false},
                                                {filling(0), true},
                                                {filling(1), false}};
  for (std::size_t i = 0; i < std::size(cases); ++i) {
    CAPTURE(i);
    CHECK(within_limits(cases[i].first) == cases[i].second);
  }
  service_map read{{"left from before", ""}};
  CHECK((from_text("\001a\1x\001b\1y", read) && read == service_map{{"a", "x"}, {"b", "y"}}));
  CHECK_FALSE(from_text("\001a\1x\001a\1y", read));
  CHECK_FALSE(from_text("\001a\2x", read));
}
