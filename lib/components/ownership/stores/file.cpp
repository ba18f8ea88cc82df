// A lease store in a file. It takes no lock, because a member that is paused while it holds one
// would stop all others. Its one atomic step is rename(), which fails if its source is gone.
//
// Each group has a directory. Its records are in a file `records.NUMBER.RANDOM` that never changes,
// and one empty file `current.NUMBER.RANDOM` names that file. A writer makes the next file of
// records, and renames the empty file to match. Of several writers only one finds it under the old
// name.
//
// Nothing is synced to the disk. All members run on this host, so a crash of the host ends all of
// their leases anyway.
#include <algorithm>
#include <filesystem>
#include <lifering/detail/throw_if.hpp>
#include <lifering/ownership.hpp>
#include <sstream>
#include <thread>

#include "base/system/replace_file.hpp"
#include "base/text.hpp"
#include "ownership/stores/support.hpp"

namespace lifering::ownership_detail {
namespace {

namespace fs = std::filesystem;
using std::chrono::milliseconds;

class file_store final : public lease_store {
 public:
  explicit file_store(fs::path root) : root_(std::move(root)) {}

  result<std::vector<lease_record>> list(const std::string& group, milliseconds timeout) override {
    return as_result([&] { return read(root_ / group, deadline_after(timeout)).records; });
  }

  result<std::vector<lease_record>> get(const std::string& group,
                                        const std::vector<std::string>& keys,
                                        milliseconds timeout) override {
    auto found = list(group, timeout);
    if (!found) return found;
    std::erase_if(
        *found, [&](const lease_record& each) { return std::ranges::count(keys, each.key) == 0; });
    return found;
  }

  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           milliseconds timeout) override {
    return as_result([&] {
      const lease_record next{record.key, random_version(), record.value};
      const bool is_done = replace(root_ / group, record.key, record.version, &next, timeout);
      return is_done ? std::optional(next.version) : std::nullopt;
    });
  }

  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     milliseconds timeout) override {
    return as_result([&] { return replace(root_ / group, key, version, nullptr, timeout); });
  }

 private:
  static constexpr const char* current_prefix = "current.";
  static constexpr const char* records_prefix = "records.";

  /// All records of a group, as read from one file.
  struct snapshot {
    std::string name;  ///< `NUMBER.RANDOM`
    std::vector<lease_record> records{};
  };

  [[noreturn]] static void fail(const fs::path& path, std::error_code error) {
    throw store_error{error, "cannot use " + path.string() + " for leases: " + error.message() +
                                 "; specify a directory that this user can create or write to"};
  }

  static std::uint64_t number_of(std::string_view name) {
    std::uint64_t number = 0;
    base::parse_number(name.substr(0, name.find('.')), number);
    return number;
  }

  /// The rest of the name of each file in the directory whose name begins with `prefix`.
  static std::vector<std::string> names_in(const fs::path& directory, std::string_view prefix) {
    std::vector<std::string> names;
    std::error_code error;
    for (fs::directory_iterator each(directory, error), end; each != end; each.increment(error)) {
      const std::string name = each->path().filename().string();
      if (name.starts_with(prefix)) names.push_back(name.substr(prefix.size()));
    }
    if (error && error != std::errc::no_such_file_or_directory) fail(directory, error);
    return names;
  }

  /// Creates the group's directory by renaming a temporary one. That fails if the directory already
  /// has files, so only one of several concurrent members succeeds.
  void create(const fs::path& directory) const {
    const fs::path draft = root_ / (".new." + random_version());
    std::error_code error;
    if (fs::create_directories(draft, error); error) fail(root_, error);
    base::create_file(draft / (current_prefix + ("0." + random_version())), "");
    if (fs::rename(draft, directory, error); error) fs::remove_all(draft, error);
  }

  snapshot read(const fs::path& directory, deadline_type deadline) const {
    do {
      const std::vector<std::string> current = names_in(directory, current_prefix);
      if (current.empty()) create(directory);
      if (current.size() != 1) {
        std::this_thread::sleep_for(milliseconds(1));
        continue;
      }
      snapshot found{current.front()};
      std::string text;
      const auto error = base::read_file(directory / (records_prefix + found.name), text);
      if (error && error != std::errc::no_such_file_or_directory) fail(directory, error);
      std::istringstream in(text);
      for (lease_record each;
           in >> each.key >> each.version && std::getline(in.ignore(), each.value);)
        found.records.push_back(each);
      // Return the records, unless a writer has replaced their file while we read; then try again.
      // A new group has no file of records yet, but its `current` file is still there.
      if (std::error_code ignored;
          !error || fs::exists(directory / (current_prefix + found.name), ignored))
        return found;
    } while (milliseconds_until(deadline) > 0);
    throw store_error{errc::timed_out,
                      "the lease directory " + directory.string() +
                          " appears to be corrupt: expected exactly one \"current.*\" file. Stop "
                          "all members and delete the directory"};
  }

  /// Replaces the record by `next`, or erases it if that is null, provided that it has `version`.
  bool replace(const fs::path& directory, const std::string& key, const std::string& version,
               const lease_record* next, milliseconds timeout) const {
    const auto deadline = deadline_after(timeout);
    do {
      snapshot state = read(directory, deadline);
      const auto found = std::ranges::find(state.records, key, &lease_record::key);
      if ((found == state.records.end() ? "" : found->version) != version) return false;
      if (found != state.records.end()) state.records.erase(found);
      if (next != nullptr) state.records.push_back(*next);
      if (commit(directory, state)) return true;
    } while (milliseconds_until(deadline) > 0);
    throw store_error{
        errc::timed_out,
        "timed out retrying a write, because other members kept modifying " + directory.string()};
  }

  /// Makes these records current, unless the file that they were read from has been replaced.
  static bool commit(const fs::path& directory, const snapshot& changed) {
    const std::uint64_t number = number_of(changed.name) + 1;
    const std::string name = std::to_string(number) + '.' + random_version();
    std::string text;
    for (const lease_record& each : changed.records)
      text += each.key + ' ' + each.version + ' ' + each.value + '\n';
    std::error_code error = base::create_file(directory / (records_prefix + name), text);
    std::error_code ignored;
    if (!error) {
      fs::rename(directory / (current_prefix + changed.name), directory / (current_prefix + name),
                 error);
    }
    if (error) {
      fs::remove(directory / (records_prefix + name), ignored);
      if (error != std::errc::no_such_file_or_directory) fail(directory, error);
      return false;
    }
    // Remove the older files of records, including those that crashed writers have left behind.
    for (const std::string& other : names_in(directory, records_prefix)) {
      if (other != name && number_of(other) <= number)
        fs::remove(directory / (records_prefix + other), ignored);
    }
    return true;
  }

  const fs::path root_;
};

}  // namespace
}  // namespace lifering::ownership_detail

std::shared_ptr<lifering::lease_store> lifering::file_lease_store(const std::string& path) {
  if (path.empty())
    throw_if(problem{errc::invalid_option, "the lease store path is empty; specify a directory"});
  return std::make_shared<ownership_detail::file_store>(std::filesystem::absolute(path));
}
