#include "support/processes/json.hpp"

#include <nlohmann/json.hpp>

namespace lifering_test {

json::json() : value_(std::make_shared<nlohmann::json>()) {}

json json::parse(std::string_view text) {
  json result;
  result.value_ = std::make_shared<nlohmann::json>(nlohmann::json::parse(text));
  return result;
}

bool json::is_null() const {
  return value_->is_null();
}

bool json::has(std::string_view key) const {
  return value_->contains(std::string(key));
}

json json::operator[](std::string_view key) const {
  return {*this, value_->at(std::string(key))};
}

json json::operator[](std::size_t index) const {
  return {*this, value_->at(index)};
}

std::size_t json::size() const {
  if (value_->is_object()) return value_->size();
  return value_->get_ref<const nlohmann::json::array_t&>().size();
}

std::string json::text() const {
  return value_->get<std::string>();
}

double json::number() const {
  return value_->get<double>();
}

bool json::boolean() const {
  return value_->get<bool>();
}

std::vector<json> json::items() const {
  std::vector<json> result;
  for (const auto& item : value_->get_ref<const nlohmann::json::array_t&>())
    result.push_back({*this, item});
  return result;
}

}  // namespace lifering_test
