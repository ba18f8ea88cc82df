// Generates encryption keys, and changes those of a running agent. Only `keygen` ever prints a key.
#pragma once

#include <lifering/cluster/keyring.hpp>
#include <optional>
#include <string_view>

#include "json.hpp"
#include "output.hpp"

/// Writes a new key as a line; false if that failed.
bool generate_key_to(output& out);

/// The answer to `key ...`, `keys` and `encryption ...`. Nothing for another command.
std::optional<json> answer_about_keys(lifering::keyring& keys, std::string_view command,
                                      std::string_view rest);
