// This member's disk. It has the records, and remembers for which roster they are complete, so that
// a skipped step in a change of the roster can't cause a stale read.
#pragma once

#include <mutex>
#include <stdexcept>
#include <string>
#include <vector>

#include "database.hpp"
#include "rosters.hpp"

// A *record* is a version of 19 digits followed by the value, so the greatest one is the latest.
// Each function is thread-safe, and throws if it must refuse.
class replica {
 public:
  replica(const std::string& name, const rosters& own, const std::string& path) : data_(path) {
    data_.run("CREATE TABLE IF NOT EXISTS records (key PRIMARY KEY, record)");
    data_.run("CREATE TABLE IF NOT EXISTS notes (subject PRIMARY KEY, text)");
    if (note("member").empty()) set_note("member", name);
    if (note("member") != name) throw std::runtime_error(path + " belongs to " + note("member"));
    if (!accepts(own.ids())) {
      throw std::runtime_error(path +
                               " has the data of another roster. A change sets NEXT_ROSTER on all "
                               "members, and must be finished after the first POST /sync");
    }
  }

  // False on a new disk. The member may have lost writes, so it must not be counted.
  bool has_data() { return !note("complete_for").empty(); }
  void mark_complete_for(const std::string& id) { set_note("complete_for", id); }

  // From now on, refuses the members that don't use this roster. A copy for it would miss their
  // writes.
  void require(const std::string& id) {
    const std::lock_guard lock(mutex_);
    set_note("required", id);
  }

  std::string required() { return note("required"); }

  // Whether this disk may count in the quorums of a member with these rosters.
  bool accepts(const std::string& ids) {
    return uses(ids, note("complete_for")) && uses(ids, required());
  }

  // Takes part in a quorum: stores the record, unless it is empty, and returns the key's latest.
  std::string vote(const std::string& key, const std::string& record, const std::string& ids) {
    const std::lock_guard lock(mutex_);
    if (!has_data()) throw std::runtime_error("it has yet to fetch its data");
    if (!accepts(ids)) throw std::runtime_error("its data is for another roster");
    if (!record.empty()) store(key, record);
    return first(data_.run("SELECT record FROM records WHERE key = ?", {key}));
  }

  // Does nothing if the key has a later record.
  void store(const std::string& key, const std::string& record) {
    data_.run(
        "INSERT INTO records VALUES (?1, ?2) "
        "ON CONFLICT (key) DO UPDATE SET record = ?2 WHERE record < ?2",
        {key, record});
  }

  void erase(const std::string& key) { data_.run("DELETE FROM records WHERE key = ?", {key}); }

  // The next few keys with their records. Empty at the end.
  std::vector<database::row> page_after(const std::string& key) {
    return data_.run("SELECT key, record FROM records WHERE key > ? ORDER BY key LIMIT 500", {key});
  }

 private:
  static std::string first(const std::vector<database::row>& rows) {
    return rows.empty() ? "" : rows[0][0];
  }
  std::string note(const std::string& subject) {
    return first(data_.run("SELECT text FROM notes WHERE subject = ?", {subject}));
  }
  void set_note(const std::string& subject, const std::string& text) {
    data_.run("REPLACE INTO notes VALUES (?, ?)", {subject, text});
  }

  database data_;
  std::mutex mutex_;  // No vote may slip in after require().
};
