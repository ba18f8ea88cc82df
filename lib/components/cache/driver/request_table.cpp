#include "cache/driver/request_table.hpp"

namespace lifering::cache_detail {

result<std::string> result_of(outcome ended, std::string body) {
  const auto fail = [&](std::error_code code, const char* explanation) {
    return failure(code, body.empty() ? explanation : std::move(body));
  };
  switch (ended) {
    case outcome::done:
      return body;
    case outcome::moved:
    case outcome::unavailable:
      return fail(errc::unreachable,
                  "shard is unavailable: either its replicas are not responding, or the cache "
                  "has lost quorum");
    case outcome::busy:
      return fail(errc::busy, "too many pending requests; retry later");
    case outcome::threw:
      return fail(std::make_error_code(std::errc::io_error), "the store threw an exception");
    case outcome::too_large:
      return fail(std::make_error_code(std::errc::value_too_large),
                  "the store's response exceeds the 16 MiB limit");
    case outcome::unknown:
      break;
  }
  return fail(errc::timed_out,
              "timed out waiting for a response; the request may still be executed");
}

call_id request_table::add(reply done) {
  replies_.emplace(++last_id_, std::move(done));
  return last_id_;
}

call_id request_table::add_many(multi_reply done) {
  multi_replies_.emplace(++last_id_, std::move(done));
  return last_id_;
}

void request_table::complete(call_id id, result<std::string> ended) {
  defer(std::move(replies_.extract(id).mapped()), std::move(ended));
}

void request_table::complete_many(call_id id, read_results ended) {
  multi_completions_.emplace_back(std::move(multi_replies_.extract(id).mapped()), std::move(ended));
}

void request_table::defer(reply done, result<std::string> ended) {
  completions_.emplace_back(std::move(done), std::move(ended));
}

void request_table::deliver() {
  for (auto& [done, ended] : completions_)
    done(std::move(ended));
  completions_.clear();
  for (auto& [done, ended] : multi_completions_)
    done(std::move(ended));
  multi_completions_.clear();
}

}  // namespace lifering::cache_detail
