// Makes text from other members, files and the command line safe to print.
#pragma once

#include <string>
#include <string_view>

namespace programs {

/// Which bytes escape() replaces.
enum class escaping {
  /// ASCII and Unicode control characters. The result is one line that can't control a terminal.
  control_characters,
  /// All bytes outside 0x21..0x7e, and the backslash. The result is one word, from which the
  /// original bytes can be restored.
  reversible,
};

/// Replaces bytes by \xHH.
std::string escape(std::string_view bytes, escaping which = escaping::control_characters);

/// Quotes the text as one word of a shell command, for commands that we suggest to the user.
/// Members choose their own names, so a name must not be able to inject a command.
std::string shell_word(std::string_view text);

}  // namespace programs
