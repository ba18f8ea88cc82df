// Keys from the command line or from a file, as bytes or in hexadecimal.
#pragma once

#include <string>
#include <vector>

#include "arguments.hpp"

namespace ring_tool {

class key_list {
 public:
  /// The flags --keys-file and --hex, which store into this object.
  std::vector<flag> flags();

  /// Adds the keys that were given as words, and checks all keys. Throws usage_error if there are
  /// neither words nor a file, or if read() refuses a key.
  void complete(const std::vector<std::string>& words);

  struct key {
    std::string bytes;
    std::string printed;
  };

  /// With --hex, throws usage_error if the key isn't hexadecimal.
  key read(std::size_t index) const;
  std::size_t size() const { return given_.size(); }

 private:
  std::vector<std::string> given_;
  bool hex_ = false;
  bool has_file_ = false;
};

}  // namespace ring_tool
