// Saves what was set at run time, so that it survives a restart: the keys pinned to this member,
// and whether the member is dedicated (serves only its pinned keys).
#pragma once

#include <functional>
#include <lifering/cluster/options.hpp>
#include <string>

#include "base/log.hpp"
#include "cluster/loop_thread.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// The file of `options::pins_file`. Its first line names the member and has a checksum of the
/// rest, which is the claims as wire/record.proto describes them. It is replaced atomically on a
/// thread of its own; the destructor waits for that thread. Not thread-safe.
class pins_file {
 public:
  /// The options must outlive this object.
  pins_file(const options& config, base::logger log) : options_(config), log_(std::move(log)) {}

  /// Returns our record with what an earlier run has saved. If the file can't be used, or can't be
  /// written, one warning says so.
  swim::record_ptr restore(swim::record_ptr self);

  /// Writes the file, and then calls `done` on the writing thread, also after a failure. Pins and a
  /// dedication that come from the options are not saved, so that they end when they are removed
  /// from the options.
  void save(const swim::record& self, std::function<void()> done);

 private:
  std::string content_for(std::string_view encoded_claims) const;

  const options& options_;
  const base::logger log_;
  loop_thread writer_{"lifering-pins"};
};

}  // namespace lifering::cluster_detail
