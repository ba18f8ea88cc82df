/* Who lists the store when, and where requests go meanwhile: "Change notification" and
 * "Preventing forwarding loops" in lib/protocols.md. For one shard and three members, of
 * which that with the lowest number is first in the shard's preference list.
 *
 * Members join, leave and crash at any moment. A bystander's turn never comes, so only hints and
 * watching keep the group going, and its list can be as old as the run. Hints are not lost. Leases
 * are left to leases.pml: here only the session of a member that has crashed is revoked.
 *
 * Checked: the shard never has two holders, and a request never goes in a circle. When all has come
 * to rest, the session of every member that has crashed is gone, and the first member that remains
 * holds the shard.
 *
 * Each of these mutations must break that:
 *   NO_WATCHER_HINT  A newcomer doesn't hint at the session that is to watch it.
 *   NO_TARGET_HINT   Whoever has changed the ring doesn't hint at a target that hasn't claimed.
 *   NO_GIVER_HINT    A claimant doesn't hint at the other claimants.
 *   NO_LAST_LIST     A member doesn't list after it has dropped its claim.
 *   OLD_LIST         A member takes the shard by a list that is older than its claim.
 *   PAST_US          A bystander forwards to members that come after it in the preference list. */

#define MEMBERS 3
#define NOBODY MEMBERS
#define BIT(member) (1 << (member))
#define HAS(set, member) (((set) >> (member)) & 1)
#define FIRST(set) (HAS(set, 0) -> 0 : (HAS(set, 1) -> 1 : (HAS(set, 2) -> 2 : NOBODY)))

/* The order of the sessions' keys is independent of the preference list. */
#define AFTER(member) (((member) + step) % MEMBERS)
#define BEFORE(member) (((member) + MEMBERS - step) % MEMBERS)
#define WATCHED_BY(member) (HAS(listed[member], AFTER(member)) -> AFTER(member) : \
                           (HAS(listed[member], BEFORE(member)) -> BEFORE(member) : member))
#define WATCHER_OF(member) (HAS(listed[member], BEFORE(member)) -> BEFORE(member) : \
                           (HAS(listed[member], AFTER(member)) -> AFTER(member) : member))
#define TARGET(member) FIRST(listed_offers[member])
#define HAVE_LISTED(member) (HAS(listed[0], member) | HAS(listed[1], member) << 1 | \
                             HAS(listed[2], member) << 2)
#define HINT(set) hinted = hinted | ((set) & running & ~BIT(me))
#define IS_OUTDATED(member) (listed[member] != sessions || listed_offers[member] != offers || \
                             listed_claims[member] != claims)
#define IS_OVERDUE(member) HAS(sessions & ~running, member)

/* All of these are sets of members. */
byte sessions, offers, claims; /* The store. */
byte listed[MEMBERS], listed_offers[MEMBERS], listed_claims[MEMBERS];
byte running, holding, hinted, must_tell;

byte step;
byte ends_left; /* So many members will still leave or crash. */

inline list() {
  if
  :: !HAS(sessions, WATCHED_BY(me)) -> must_tell = must_tell | BIT(me)
  :: else
  fi;
  listed[me] = sessions; listed_offers[me] = offers; listed_claims[me] = claims;
  hinted = hinted & ~BIT(me);
#ifndef OLD_LIST
  if
  :: TARGET(me) == me && claims == BIT(me) -> holding = holding | BIT(me)
  :: else
  fi;
#endif
#ifndef NO_TARGET_HINT
  if
  :: HAS(must_tell, me) -> HINT(BIT(TARGET(me)) & ~claims)
  :: else
  fi;
#endif
  must_tell = must_tell & ~BIT(me)
}

inline list_and_tell_soon() {
  hinted = hinted | BIT(me); must_tell = must_tell | BIT(me)
}

inline erase(member) {
  sessions = sessions & ~BIT(member); offers = offers & ~BIT(member); claims = claims & ~BIT(member)
}

inline end() {
  running = running & ~BIT(me); holding = holding & ~BIT(me); hinted = hinted & ~BIT(me);
  must_tell = must_tell & ~BIT(me); is_leaving = 0;
  listed[me] = 0; listed_offers[me] = 0; listed_claims[me] = 0
}

proctype member(byte me) {
  bit is_leaving;
  byte victim;
  atomic { running = running | BIT(me); sessions = sessions | BIT(me) }
  atomic { list() } /* The last one of its hold-off. */
  atomic {
    offers = offers | BIT(me); list_and_tell_soon();
#ifndef NO_WATCHER_HINT
    HINT(BIT(WATCHER_OF(me)))
#endif
  }
end_at_rest:
  do
  :: atomic { HAS(hinted, me) -> list() }

  /* A member that isn't a bystander lists in every third of a lease. */
  :: atomic {
       IS_OUTDATED(me) && HAS(holding, me) != (TARGET(me) == me) -> list()
     }

  /* A peek shows that the watched session is gone, or has another offer. */
  :: atomic {
       !HAS(hinted, me) && (!HAS(sessions, WATCHED_BY(me)) ||
                            HAS(offers ^ listed_offers[me], WATCHED_BY(me))) ->
       list_and_tell_soon()
     }

  /* We revoke the watched session. */
  :: atomic {
       IS_OVERDUE(WATCHED_BY(me)) ->
       victim = WATCHED_BY(me); erase(victim); victim = 0; list_and_tell_soon()
     }

  :: atomic { /* We claim the shard. */
       TARGET(me) == me && HAS(offers, me) && !HAS(claims, me) ->
       claims = claims | BIT(me); hinted = hinted | BIT(me);
#ifdef OLD_LIST
       if :: listed_claims[me] == 0 -> holding = holding | BIT(me) :: else fi;
#endif
#ifndef NO_GIVER_HINT
       HINT(listed_claims[me])
#endif
     }

  /* We release it when its target has claimed it. A leaver doesn't wait long for that. */
  :: atomic {
       HAS(holding, me) && (is_leaving || TARGET(me) != me && HAS(listed_claims[me], TARGET(me))) ->
       holding = holding & ~BIT(me)
     }
  :: atomic {
       HAS(claims, me) && !HAS(holding, me) && TARGET(me) != me && !is_leaving ->
       claims = claims & ~BIT(me); HINT(BIT(TARGET(me)));
#ifndef NO_LAST_LIST
       hinted = hinted | BIT(me)
#endif
     }

  /* We assume that a session outlasts the hints that are on their way when it begins. */
  :: atomic {
       !is_leaving && ends_left > 0 && (hinted & ~BIT(me) & ~HAVE_LISTED(me)) == 0 ->
       ends_left--;
       if
       :: is_leaving = 1; offers = offers & ~BIT(me); list_and_tell_soon()
       :: end(); break /* A crash. */
       fi
     }
  :: atomic {
       is_leaving && !HAS(holding, me) ->
       if
       :: HAS(claims, me) || TARGET(me) == me -> HINT(BIT(FIRST(listed_offers[me] & ~BIT(me))))
       :: else
       fi;
       erase(me); end(); break
     }
  od
}

/* Follows a request from the member `at` until one serves it, or lets it wait for a list or a move.
 * At each member, gossip may or may not have told of a leave yet. If two changes of one shard overlap,
 * a member whose list is due at once can close a circle until that has arrived, which we accept. */
inline follow_request() {
  do
  :: at == NOBODY || !HAS(running, at) || HAS(holding | claims | hinted, at) -> break
  :: else ->
     hops++; assert(hops <= MEMBERS);
     if :: serving = running :: serving = running & offers fi;
     givers = listed_claims[at] & ~BIT(TARGET(at)) & ~BIT(at);
#ifdef PAST_US
     ahead = listed_offers[at] & serving & ~BIT(at);
#else
     ahead = listed_offers[at] & serving & (BIT(at) - 1);
#endif
     if
     :: givers == 0 && (TARGET(at) == at || !HAS(listed_claims[at], TARGET(at))) -> at = NOBODY
     :: givers == 0 && TARGET(at) != at && HAS(listed_claims[at] & serving, TARGET(at)) -> at = TARGET(at)
     :: else ->
        if
        :: !HAS(listed_offers[at], at) -> at = NOBODY
        :: else -> at = ((ahead & givers) != 0 -> FIRST(ahead & givers) : FIRST(ahead))
        fi
     fi
  od;
  at = 0; hops = 0; serving = 0; givers = 0; ahead = 0
}

/* This process checks once, at any moment. */
active proctype observer() {
  byte at, hops, serving, givers, ahead;
  atomic {
    assert((holding & (holding - 1)) == 0);
    select(at : 0 .. 2); follow_request()
  }
}

init {
  atomic {
    select(step : 1 .. 2); select(ends_left : 0 .. 2);
    run member(0); run member(1); run member(2)
  }
  timeout -> assert(sessions == running && holding == BIT(FIRST(running)))
}
