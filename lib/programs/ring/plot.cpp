#include "plot.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <iomanip>
#include <numbers>
#include <sstream>

#include "arguments.hpp"

namespace ring_tool {

namespace {

/// The ring is drawn as this many equal slices, each in the colour of the owner of its middle.
constexpr int sectors = 1440;
constexpr double width = 1000;  ///< The width of the picture, in pixels.
constexpr double height = 520;

std::string xml_escaped(std::string_view text) {
  std::string result;
  for (const char c : text) {
    result += c == '<' ? "&lt;" : c == '&' ? "&amp;" : std::string(1, c);
  }
  return result;
}

struct position {
  double x;
  double y;
};

/// The position at this fraction of a clockwise turn from the top of the circle.
position on_circle(double turn, double radius) {
  const double angle = 2 * std::numbers::pi * turn - std::numbers::pi / 2;
  return {260 + radius * std::cos(angle), 270 + radius * std::sin(angle)};
}

void draw_sector(std::ostream& out, double from, double to, double inner, double outer,
                 const std::string& fill) {
  const position a = on_circle(from, inner);
  const position b = on_circle(from, outer);
  const position c = on_circle(to, outer);
  const position d = on_circle(to, inner);
  const int large = to - from > 0.5 ? 1 : 0;
  out << "<path fill='" << fill << "' d='M" << a.x << ' ' << a.y << 'L' << b.x << ' ' << b.y << 'A'
      << outer << ' ' << outer << " 0 " << large << " 1 " << c.x << ' ' << c.y << 'L' << d.x << ' '
      << d.y << 'A' << inner << ' ' << inner << " 0 " << large << " 0 " << a.x << ' ' << a.y
      << "Z'/>\n";
}

void draw_ring(std::ostream& out, const lifering::ring_table& ring) {
  const auto shares = ring.shares();
  const auto busiest = std::ranges::max_element(shares) - shares.begin();
  const auto owner_of = [&ring](int i) {
    const double hash = (i + 0.5) / sectors * 4294967296.0;
    return ring.owner_at(static_cast<std::uint32_t>(hash));
  };
  for (int i = 0; i < sectors;) {
    const auto* owner = owner_of(i);
    int end = i + 1;
    while (end < sectors && owner_of(end) == owner) {
      ++end;
    }
    const double from = static_cast<double>(i) / sectors;
    const double to = std::min(static_cast<double>(end) / sectors, from + 0.9999);
    const auto index = std::ranges::find(ring.nodes(), owner) - ring.nodes().begin();
    // Successive nodes get hues 222.49 degrees apart (360 divided by the golden ratio), so that
    // their colours differ clearly.
    const double hue = std::fmod(static_cast<double>(index) * 222.49, 360.0);
    draw_sector(out, from, to, 130, 190, "hsl(" + std::to_string(hue) + ",45%,68%)");
    if (index == busiest) {
      draw_sector(out, from, to, 196, 216, "#c0392b");
    }
    i = end;
  }
  out << "<text x='260' y='262' text-anchor='middle' font-size='15'>" << ring.nodes().size()
      << " nodes</text>\n"
      << "<text x='260' y='284' text-anchor='middle' font-size='13' fill='#c0392b'>Red: node with "
         "the most keys</text>\n";
}

void draw_shares(std::ostream& out, const share_statistics& report) {
  constexpr double left = 560;
  constexpr double right = 960;
  constexpr double bottom = 440;
  constexpr double top = 100;
  const double highest = std::max(1.25, report.shares.front() * 1.05);
  const auto y = [&](double share) { return bottom - (bottom - top) * share / highest; };
  const double step = (right - left) / static_cast<double>(report.shares.size());
  for (std::size_t i = 0; i < report.shares.size(); ++i) {
    const double share = report.shares[i];
    out << "<rect x='" << left + step * static_cast<double>(i) << "' y='" << y(share) << "' width='"
        << std::max(step * 0.85, 0.4) << "' height='" << bottom - y(share) << "' fill='"
        << (i == 0      ? "#c0392b"
            : share > 1 ? "#7f8fa6"
                        : "#b6c0cf")
        << "'/>\n";
  }
  out << "<line x1='" << left - 8 << "' x2='" << right << "' y1='" << y(1) << "' y2='" << y(1)
      << "' stroke='#222' stroke-dasharray='4 3'/>\n"
      << "<text x='" << left - 12 << "' y='" << y(1) + 4
      << "' text-anchor='end' font-size='13'>mean</text>\n"
      << "<line x1='" << left << "' x2='" << right << "' y1='" << bottom << "' y2='" << bottom
      << "' stroke='#222'/>\n"
      << "<text x='" << left << "' y='" << y(report.shares.front()) - 8
      << "' font-size='14' fill='#c0392b'>largest: " << report.shares.front() << "</text>\n"
      << "<text x='" << right << "' y='" << y(report.shares.back()) - 8
      << "' text-anchor='end' font-size='14' stroke='white' stroke-width='4' "
         "paint-order='stroke'>smallest: "
      << report.shares.back() << "</text>\n"
      << "<text x='" << left << "' y='" << bottom + 30
      << "' font-size='13'>Keys per node, relative to the mean. Standard deviation: "
      << report.deviation << "</text>\n<text x='" << left << "' y='" << bottom + 48
      << "' font-size='13'>Expected standard deviation for a ring of this size: "
      << report.expected_deviation << "</text>\n";
}

}  // namespace

void plot(const std::string& file, const share_statistics& report,
          const lifering::ring_table& ring) {
  std::ostringstream out;
  out << std::fixed << std::setprecision(3);
  out << "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 " << width << ' ' << height
      << "' font-family='sans-serif'>\n<rect width='100%' height='100%' fill='white'/>\n"
      << "<text x='40' y='36' font-size='20'>Placement " << xml_escaped(ring.placement().text())
      << ": " << ring.size() << " nodes</text>\n";
  draw_ring(out, ring);
  draw_shares(out, report);
  out << "</svg>\n";

  // Don't follow a symbolic link: in a shared directory, an attacker could plant one to make us
  // overwrite another file.
  const std::string text = out.str();
  const int descriptor = ::open(file.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, 0666);
  const bool is_complete =
      descriptor >= 0 && ::write(descriptor, text.data(), text.size()) == std::ssize(text);
  if (descriptor >= 0) ::close(descriptor);
  if (!is_complete) {
    throw usage_error("failed to write file \"" + file +
                      "\"; check that the directory exists and is writable, and that the path is "
                      "not a symbolic link");
  }
}

}  // namespace ring_tool
