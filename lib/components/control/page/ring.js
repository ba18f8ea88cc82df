// Draws the ring so that area is proportional to keys. The length of a member's arc is the share that it would have if
// all members were serving, and the arc is filled to the extent that the member has those keys now. A missing member
// therefore leaves a gap, and the keys that others took over from it appear as an outer rim on their arcs.

const transitionMs = 1500;
const maxLabelled = 24;
const maxRibbons = 1000;

// The coordinates of a point. `turn` is a fraction of the full circle, clockwise from the top.
const point = (turn, radius) =>
  [Math.sin(2 * Math.PI * turn), -Math.cos(2 * Math.PI * turn)].map(unit => +(unit * radius).toFixed(2));
// The SVG path along a circle. It is drawn in two halves, since one SVG arc cannot be a full circle.
const arcPath = (from, to, radius) =>
  [(from + to) / 2, to].map(end => `A${radius},${radius} 0 0 ${+(to > from)} ${point(end, radius)}`).join('');
const sector = (style, { from, to }, inner, outer) => svg('path', { class: style,
  d: `M${point(from, outer)}${arcPath(from, to, outer)}L${point(to, inner)}${arcPath(to, from, inner)}Z` });

// The colour of the zone at that position. Three hues in three shades give nine zones distinct colours, and the next nine lie
// between those. Neighbours differ in both, and no hue is near the alarm's.
function zoneColor(index) {
  const offset = Math.floor(index / 9) % 2 / 2, shade = (index + Math.floor(index / 3)) % 3;
  return `color: oklch(calc(var(--zone-lightness) + ${(shade + offset) * 0.13}) 0.11 ${[250, 175, 325][index % 3] - offset * 75})`;
}
const zonesOf = members => [...new Set(members.filter(m => m.fullShare).map(m => m.zone))].sort(compareNames);

// Members are sorted by zone, so that a lost zone appears as one gap.
function layOut(members) {
  const sorted = members.filter(m => m.length > 0).sort((a, b) => compareNames(a.zone, b.zone) || compareNames(a.name, b.name));
  const zones = zonesOf(members);
  const whole = sumOf(sorted, m => m.length);
  let end = 0;
  return sorted.map(member => {
    const size = member.length / whole, start = end;
    const margin = sorted.length > 1 ? Math.min(0.002, size / 12) : 0;
    end += size;
    return { ...member, from: start + margin, to: end - margin, middle: start + size / 2,
      color: zoneColor(Math.max(0, zones.indexOf(member.zone))), fill: member.area / member.length, surplus: member.area - member.length };
  });
}

function drawArc(arc, radiusAt, rimStyle) {
  const gapStyle = `gap ${isRecentlyFailed(arc) ? 'alarm' : 'quiet'} ${arc.length < 0.012 ? 'thin' : ''}`;
  const style = arc.state === 'suspect' ? 'doubtful' : 'zone';
  return svg('g', { style: arc.color },
    svg('title', {}, `${arc.name}: ${formatPercent(arc.share)} of the keys`, arc.zone && `, in zone ${arc.zone}`),
    arc.fill < 0.99 && sector(gapStyle, arc, radiusAt(0), radiusAt(1)),
    arc.fill > 0.01 && sector(style, arc, radiusAt(0), radiusAt(Math.min(1, arc.fill))),
    arc.fill > 1.001 && sector(rimStyle, arc, radiusAt(1), Math.max(radiusAt(arc.fill), radiusAt(1) + 1)));
}

// Adjacent members that have lost their keys for the same reason are merged into one gap.
function gapsOf(arcs) {
  const gaps = [];
  arcs.forEach((arc, i) => {
    if (arc.fill >= 0.99) return;
    const from = arcs[i - 1]?.fill < 0.99 && arcs[i - 1].state === arc.state ? gaps.pop().from : arc.from;
    gaps.push({ ...arc, from, middle: (from + arc.to) / 2 });
  });
  return gaps;
}

// Draws a ribbon from each gap to each member that has taken over keys. Its width shows how many that member took.
function drawRibbons(arcs, radius) {
  const gaps = gapsOf(arcs), successors = arcs.filter(arc => arc.fill > 1.0001);
  if (gaps.length * successors.length > maxRibbons) return [];
  const moved = sumOf(successors, successor => successor.surplus);
  return gaps.map(gap => {
    // Sorting by this keeps ribbons from crossing.
    const distance = successor => (gap.middle - successor.middle + 1) % 1;
    let ribbonStart = gap.from;
    return successors.sort((a, b) => distance(a) - distance(b)).map(successor => {
      const ribbonWidth = (gap.to - gap.from) * successor.surplus / moved, source = ribbonStart + ribbonWidth / 2;
      const half = 0.4 * Math.min(ribbonWidth, successor.to - successor.from) * (1 - gap.fill);
      const edge = middle => point(middle - half, radius) + arcPath(middle - half, middle + half, radius);
      ribbonStart += ribbonWidth;
      return svg('path', { class: isRecentlyFailed(gap) ? 'ribbon alarm' : 'ribbon',
        d: `M${edge(source)}Q0,0 ${edge(successor.middle)}Q0,0 ${point(source - half, radius)}` });
    });
  });
}

const ruler = document.createElement('canvas').getContext('2d');
ruler.font = `13px ${getComputedStyle(document.body).fontFamily}`;
const widthOf = text => ruler.measureText(printable(text)).width;
const outerRadius = width => Math.min(220, width * 0.28);

// Returns the label of each member that gets one, by its name. Members with a problem and the owners of the key that was
// looked up come first.
function chooseLabels({ listed, groups, names }, owners) {
  const drawn = [...listed, ...groups].filter(m => m.fullShare), width = byId('ring').clientWidth;
  const notable = m => conditionOf(m) !== 'serving' || owners.includes(m.name);
  const chosen = [...drawn.filter(notable), ...drawn.filter(m => drawn.length <= maxLabelled && !notable(m))];
  const labels = shortLabels(chosen.map(m => names.get(m.name) ?? { words: [m.name], telling: [] }),
    text => widthOf(text) <= width / 2 - outerRadius(width) - 4);
  return new Map(chosen.map((m, i) => [m.name, labels[i]]));
}

// A label that would overlap an earlier one is left out.
function drawLabels(arcs, labels, radius, width) {
  const placed = [];
  return [...labels].map(([name, label]) => arcs.filter(arc => arc.name === name).map(arc => {
    const note = conditionOf(arc) === 'serving' ? formatPercent(arc.share) : conditionOf(arc);
    const half = Math.max(widthOf(label), widthOf(note)) / 2;
    const [wanted] = point(arc.middle, radius + half + 14), [, y] = point(arc.middle, radius + 30);
    const x = Math.sign(wanted) * Math.min(Math.abs(wanted), width / 2 - half);
    if (placed.some(other => Math.abs(other.x - x) < other.half + half + 8 && Math.abs(other.y - y) < 32)) return null;
    placed.push({ x, y, half });
    return svg('g', { class: arc.fault ? 'label alarm' : 'label' }, svg('title', {}, name),
      svg('text', { x, y: y - 8 }, label), svg('text', { x, y: y + 8, class: arc.fault ? '' : 'quiet' }, note));
  }));
}

function drawRank(arc, rank, radius) {
  const [x, y] = point(arc.middle, radius);
  return [svg('circle', { cx: x, cy: y, r: 12, class: rank ? 'inverse' : '' }),
    svg('text', { x, y, class: rank ? '' : 'inverse' }, rank + 1)];
}

function drawRing(members, owners, labels) {
  const arcs = layOut(members), width = byId('ring').clientWidth;
  const outer = outerRadius(width), inner = outer * 0.66;
  const maxFill = Math.max(1.25, ...arcs.map(arc => arc.fill));
  const radiusAt = fill => Math.sqrt(inner ** 2 + (outer ** 2 - inner ** 2) * fill / maxFill);
  const rimStyle = arcs.some(isRecentlyFailed) ? 'rim alarm' : 'rim';
  byId('ring').setAttribute('viewBox', [-width / 2, -outer - 48, width, 2 * outer + 96].join(' '));
  show('drawing', svg('g', { 'text-anchor': 'middle' },
    drawRibbons(arcs, inner - 3),
    arcs.map(arc => drawArc(arc, radiusAt, rimStyle)),
    arcs.map(arc => owners.includes(arc.name) && drawRank(arc, owners.indexOf(arc.name), radiusAt(0.45))),
    drawLabels(arcs, labels, outer, width)));
}

const transition = { targetShares: '', start: 0, from: new Map(), drawn: [], frame: 0 };

// When the shares have changed, animates the picture from the shares that are drawn to the new ones.
function showRing(members, owners, labels) {
  const targetShares = JSON.stringify(members.map(m => [m.name, m.share, m.fullShare]));
  if (targetShares !== transition.targetShares) {
    const animate = transition.targetShares && !matchMedia('(prefers-reduced-motion: reduce)').matches;
    Object.assign(transition,
      { targetShares, start: animate ? performance.now() : -Infinity, from: new Map(transition.drawn.map(m => [m.name, m])) });
  }
  const progress = Math.min(1, (performance.now() - transition.start) / transitionMs);
  const blend = (from = 0, to) => to + (from - to) * (1 - progress) ** 2;
  transition.drawn = members.map(member => {
    const from = transition.from.get(member.name);
    return { ...member, length: blend(from?.length, member.fullShare), area: blend(from?.area, member.share) };
  });
  drawRing(transition.drawn, owners, labels);
  cancelAnimationFrame(transition.frame);
  if (progress < 1) transition.frame = requestAnimationFrame(() => showRing(members, owners, labels));
}

function showLegend(members) {
  const zones = zonesOf(members);
  show('zones', zones.some(zone => zone) && zones.map((zone, i) => html('li', {},
    html('span', { class: 'swatch', style: zoneColor(i) }), nameElement(zone) || html('i', {}, 'no zone'))));
}

function showPicture(view, owners) {
  const members = [...view.listed, ...view.groups];
  showRing(members, owners, chooseLabels(view, owners));
  showLegend(members);
  show('caption', view.members.length > 0 && captionOf(view));
}

function captionOf({ members, suspects }) {
  const empty = members.filter(m => m.fullShare && !m.share);
  if (empty.length && members.some(m => m.share)) return richText`The outer rim shows the keys taken over from ${formatNames(empty)}.`;
  if (suspects.length) return 'Hatched members are not responding. They keep their keys until they are declared failed.';
  return "Each arc represents a member. Its length shows the member's share of the keys.";
}
