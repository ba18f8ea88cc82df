// The summary at the top of the page. A verdict is {alarm, calm, detail}; the most serious one that applies is shown.

const isPresent = member => member.state === 'alive' || member.state === 'suspect';

// A failed member is a fault only while the cluster misses it, as for `lifering status`.
const isMissed = member => member.state === 'failed' && member.missing;

// The time of the most recent change of state among these members, if this process saw it.
function lastChange(members, now) {
  const age = now - Math.max(...members.map(m => m.since ?? -Infinity));
  return isFinite(age) && html('time', {}, age < 3 ? ' just now' : ` ${duration(age)} ago`);
}

function aboutSelf({ self, connectivity, running, present, failed }) {
  const frozen = 'Below is what it knew last.';
  if (!running) return { alarm: 'This member has stopped.', detail: frozen };
  if (self.state === 'left') return { alarm: 'This member has left.', detail: frozen };
  if (connectivity === 'refused') {
    return { alarm: 'The others do not admit this member.',
      detail: `It has no keys. Check that they can reach it at ${self.address}.` };
  }
  if (connectivity === 'isolated') {
    return { alarm: 'This member is cut off:', calm: 'no other member answers.',
      detail: 'The others may have taken over its keys. Check the network of this host.' };
  }
  if (present.length > 1) return null;
  const detail = self.share ? 'It has every key until another member comes.' : 'Nobody has the keys.';
  if (!failed.length) return { alarm: 'This member is alone.', detail };
  return { alarm: words`${namesOf(failed)} failed;`, calm: 'this member is alone.', detail };
}

function aboutRing({ present }) {
  if (!present.some(m => m.share))
    return { alarm: 'Nobody has the keys.', detail: 'Every member is joining or draining, or has the weight 0.' };
  const differing = present.filter(m => m.differs);
  return differing.length && {
    alarm: words`${namesOf(differing)} ${plural(differing, 'sees', 'see')} another ring.`,
    detail: 'Requests for one key may reach different members.' };
}

function aboutFailures({ present, failed, suspects, now }) {
  const silent = suspects.length > 0 && words`${namesOf(suspects)} ${plural(suspects, 'does', 'do')} not answer.`;
  if (!failed.length) return silent && { alarm: silent, detail: 'No key has moved yet.' };
  const { zone } = failed[0];
  const wholeZone = zone && failed.length > 1 && failed.every(m => m.zone === zone) && present.every(m => m.zone !== zone);
  const who = wholeZone ? words`All ${count(failed.length)} members of zone ${named(zone)}`
    : failed.length > 3 ? `${count(failed.length)} members` : namesOf(failed);
  const moved = total(failed, m => m.fullShare);
  return {
    alarm: words`${who} failed${lastChange(failed, now)};`,
    calm: moved ? `${plural(failed, 'its', 'their')} ${percent(moved)} of the keys moved to the others.` : 'no key moved.',
    detail: silent ? styled('alarm', silent)
      : words`When ${namesOf(failed)} ${plural(failed, 'is back, it has', 'are back, they have')} the same keys again.` };
}

function allIsWell({ members, present, self, now }) {
  const notes = ['joining', 'draining'].flatMap(phase => {
    const idle = present.filter(m => m.phase === phase);
    return idle.length ? words`${namesOf(idle)} ${plural(idle, `is ${phase} and has`, `are ${phase} and have`)} no keys. ` : [];
  });
  const left = members.filter(m => m.state === 'left');
  if (left.length) notes.push(words`${namesOf(left)} left${lastChange(left, now)}.`);
  const failed = members.filter(m => m.state === 'failed');
  if (failed.length) notes.push(words` ${namesOf(failed)} failed${lastChange(failed, now)}.`);
  const agreeing = present.filter(m => m === self || m.ring === 'same').length;
  const agreed = agreeing === present.length;
  return {
    calm: `${present.length === 2 ? 'Both' : `All ${count(present.length)}`} members ${agreed ? 'agree' : 'are alive'}.`,
    detail: notes.length ? notes
      : agreed ? 'Each knows the same owner for every key.' : `So far, ${count(agreeing)} of them confirmed the current ring.` };
}

const verdictOn = view => aboutSelf(view) || aboutRing(view) || aboutFailures(view) || allIsWell(view);

function showVerdict({ alarm, calm, detail }) {
  show('headline', alarm && [styled('alarm', alarm), calm && ' '], calm);
  show('detail', detail);
  // Screen readers get the message without its age. The age changes every second, and they would read the message aloud
  // each time.
  const timeless = byId('headline').cloneNode(true);
  timeless.querySelector('time')?.remove();
  show('announcement', timeless.textContent);
  document.title = (alarm ? '✕ ' : '') + timeless.textContent;
}
