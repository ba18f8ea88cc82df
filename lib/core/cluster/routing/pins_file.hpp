// Saves what was set at run time, so that it survives a restart: the keys pinned to this member,
// and whether the member is dedicated (serves only its pinned keys).
#pragma once

#include <functional>
#include <lifering/cluster/options.hpp>
#include <string>

#include "base/log.hpp"
#include "cluster/files/own_file.hpp"
#include "cluster/loop_thread.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// The file of `options::pins_file`. Its first line has the member's name and a checksum of the
/// rest. The rest is the pins, encoded as in wire/record.proto. The file is replaced atomically on
/// a dedicated thread; the destructor waits for that thread. Not thread-safe.
class pins_file {
 public:
  /// The options must outlive this object.
  pins_file(const options& config, base::logger log) : options_(config), log_(std::move(log)) {}

  /// Adds the pins that an earlier run has saved to this member's record `self`, and returns the
  /// result. Logs a warning if the file is unusable or can't be written. Throws invalid_option if
  /// the saved pins don't fit into the record.
  swim::record_ptr restore(swim::record_ptr self);

  /// Writes the file, and then calls `done` on the writing thread, even after a failure. Settings
  /// that come from `options::pins` or `options::dedicated` are not saved, so that removing them
  /// from the options removes them at the next start.
  void save(const swim::record& self, std::function<void()> done);

 private:
  /// The text of the file: the header line, followed by the encoded pins.
  std::string content_for(std::string_view encoded_claims) const;

  const options& options_;
  const own_file file_{options_.pins_file, "lifering pins of"};
  const base::logger log_;
  loop_thread writer_{"lifering-pins"};
};

}  // namespace lifering::cluster_detail
