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

// Members are sorted by zone, so that a lost zone appears as one gap.
function layOut(members) {
  const sorted = members.filter(m => m.length > 0).sort((a, b) => compareNames(a.zone, b.zone) || compareNames(a.name, b.name));
  const zones = [...new Set(sorted.map(m => m.zone))];
  const whole = sumOf(sorted, m => m.length);
  let end = 0;
  return sorted.map(member => {
    const size = member.length / whole, start = end;
    const margin = sorted.length > 1 ? Math.min(0.002, size / 12) : 0;
    end += size;
    return { ...member, from: start + margin, to: end - margin, middle: start + size / 2,
      shade: zones.indexOf(member.zone) % 3, fill: member.area / member.length, surplus: member.area - member.length };
  });
}

function drawArc(arc, radiusAt, rimStyle) {
  const gapStyle = `gap ${isRecentlyFailed(arc) ? 'alarm' : 'quiet'} ${arc.length < 0.012 ? 'thin' : ''}`;
  const style = arc.state === 'suspect' ? 'doubtful' : `zone${arc.shade}`;
  return svg('g', {}, svg('title', {}, `${arc.name}: ${formatPercent(arc.share)} of the keys`),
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

// Labels are placed first for members with a problem and for the owners of the key that was looked up. A label that
// would overlap another is left out.
function drawLabels(arcs, owners, radius, maxLetters) {
  const notable = arc => conditionOf(arc) !== 'serving' || owners.includes(arc.name);
  const placed = [];
  return [...arcs.filter(notable), ...arcs.filter(arc => arcs.length <= maxLabelled && !notable(arc))].map(arc => {
    const letters = [...arc.name];
    const name = letters.length > maxLetters ? `…${letters.slice(1 - maxLetters).join('')}` : arc.name;
    const note = conditionOf(arc) === 'serving' ? formatPercent(arc.share) : conditionOf(arc);
    const half = 4 * Math.max(name.length, note.length);
    const [x] = point(arc.middle, radius + half + 14), [, y] = point(arc.middle, radius + 30);
    if (placed.some(other => Math.abs(other.x - x) < other.half + half && Math.abs(other.y - y) < 32)) return null;
    placed.push({ x, y, half });
    return svg('g', { class: arc.fault ? 'alarm' : '' },
      svg('text', { x, y: y - 8 }, name), svg('text', { x, y: y + 8, class: arc.fault ? '' : 'quiet' }, note));
  });
}

function drawRank(arc, rank, radius) {
  const [x, y] = point(arc.middle, radius);
  return [svg('circle', { cx: x, cy: y, r: 12, class: rank ? 'inverse' : '' }),
    svg('text', { x, y, class: rank ? '' : 'inverse' }, rank + 1)];
}

function drawRing(members, owners) {
  const arcs = layOut(members), width = byId('ring').clientWidth;
  const outer = Math.min(220, width * 0.3), inner = outer * 0.66;
  const maxFill = Math.max(1.25, ...arcs.map(arc => arc.fill));
  const radiusAt = fill => Math.sqrt(inner ** 2 + (outer ** 2 - inner ** 2) * fill / maxFill);
  const rimStyle = arcs.some(isRecentlyFailed) ? 'rim alarm' : 'rim';
  byId('ring').setAttribute('viewBox', [-width / 2, -outer - 48, width, 2 * outer + 96].join(' '));
  show('drawing', svg('g', { 'text-anchor': 'middle' },
    drawRibbons(arcs, inner - 3),
    arcs.map(arc => drawArc(arc, radiusAt, rimStyle)),
    arcs.map(arc => owners.includes(arc.name) && drawRank(arc, owners.indexOf(arc.name), radiusAt(0.45))),
    drawLabels(arcs, owners, outer, Math.max(4, Math.floor((width / 2 - outer) / 8)))));
}

const transition = { targetShares: '', start: 0, from: new Map(), drawn: [], frame: 0 };

// When the shares have changed, animates the picture from the shares that are drawn to the new ones.
function showRing(members, owners) {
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
  drawRing(transition.drawn, owners);
  cancelAnimationFrame(transition.frame);
  if (progress < 1) transition.frame = requestAnimationFrame(() => showRing(members, owners));
}

function captionOf({ members, suspects }) {
  const empty = members.filter(m => m.fullShare && !m.share);
  if (empty.length && members.some(m => m.share)) return richText`The outer rim shows the keys taken over from ${formatNames(empty)}.`;
  if (suspects.length) return 'Hatched members are not responding. They keep their keys until they are declared failed.';
  return `Each arc represents a member. Its length shows the member's share of the keys.${members.some(m => m.zone) ? ' Shades indicate zones.' : ''}`;
}
