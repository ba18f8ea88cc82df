"""Each check accepts a valid history, and reports the violation in an invalid one."""
import unittest

import checks
from clients import Request


def request(verb, began, response, pod="a"):
    return Request(verb, "key", pod, began, began + 0.5, response)


def add(time, count, holder="a", token=1):
    return request("add", time, f"ok {count} {holder} {token} {time} {time + 0.1}")


def excuse(guarantee):
    return [checks.Excuse({guarantee}, 1.5, 2.5)]


class Checks(unittest.TestCase):
    def expect(self, count, violations):
        self.assertEqual(len(list(violations)), count)

    def test_overlapping_tenures_and_reused_tokens_are_reported(self):
        self.expect(0, checks.two_holders([add(1, 1), add(2, 2), add(3, 3, "b", 2)], []))
        self.expect(1, checks.two_holders([add(1, 1), add(3, 3)], ["key b 2 2.0 2.1".split()]))
        self.expect(1, checks.two_holders([add(1, 1), add(2, 2, "b", 1)], []))

    def test_a_failed_request_is_reported_unless_a_fault_excuses_it(self):
        history = [request("get", 2, "error refused")]
        self.expect(0, checks.failed_requests(history, excuse("requests")))
        self.expect(1, checks.failed_requests(history, excuse("updates")))
        self.expect(0, checks.failed_requests(history, checks.busy_machine([])))

    def test_a_key_lost_during_a_request_is_reported_unless_a_pod_stalled_for_seconds(self):
        history = [request("stream", 2, "error the guard has become invalid")]
        self.expect(0, checks.failed_requests(history, checks.busy_machine([(3, "a", "has stalled for 4000 ms")])))
        self.expect(1, checks.failed_requests(history, checks.busy_machine([(3, "a", "has stalled for 400 ms")])))

    def test_a_lost_update_is_reported_unless_a_fault_excuses_it(self):
        history = [add(1, 7), add(3, 5), add(4, 6)]
        timeline = [(3, "b", "state is lost: job-1")]
        self.expect(0, checks.lost_updates(history, timeline, excuse("updates")))
        self.expect(2, checks.lost_updates(history, timeline, excuse("requests")))

    def test_a_lost_or_duplicated_deposit_is_reported(self):
        deposits = lambda *responses: [request("deposit", time, response) for time, response in enumerate(responses)]
        self.expect(0, checks.wrong_ledgers(deposits("ok 1", "error late", "ok 2", "ok 4")))
        self.expect(1, checks.wrong_ledgers(deposits("ok 1", "error late", "ok 1")))
        self.expect(1, checks.wrong_ledgers(deposits("ok 1", "error late", "ok 4")))

    def test_concurrent_deposits_may_be_acknowledged_in_any_order_but_not_with_the_same_balance(self):
        for balances, count in ((2, 1), 0), ((2, 2), 1), ((1, 5), 1):
            self.expect(count, checks.wrong_ledgers([Request("deposit", "busy", "a", 0, 1, f"ok {each}") for each in balances]))

    def test_a_deleted_deposit_that_comes_back_is_reported(self):
        for deletion, balance, count in ("ok", 1, 0), ("ok", 2, 1), ("error late", 1, 0), ("error late", 2, 0):
            history = [request("deposit", 0, "ok 1"), request("delete", 1, deletion), request("deposit", 2, f"ok {balance}")]
            self.expect(count, checks.wrong_ledgers(history))

    def test_a_stale_balance_is_reported_after_the_settling_time_and_in_a_fault_after_the_expiry(self):
        history = [request("deposit", 2, "ok 5"), *(request("balance", time, "ok 4") for time in (3, 10, 20)), request("balance", 30, "ok 5")]
        self.expect(2, checks.stale_ledgers(history, []))
        self.expect(1, checks.stale_ledgers(history, excuse("requests")))

    def test_a_reloaded_cache_entry_is_reported_unless_a_fault_excuses_it(self):
        history = [request("browse", time, f"ok {values}") for time, values in enumerate(("- -", "1 1", "- 1", "2 1"))]
        self.expect(0, checks.lost_entries(history, excuse("entries")))
        self.expect(1, checks.lost_entries(history, checks.busy_machine([])))
        self.expect(2, checks.lost_entries(history, []))

    def test_a_stale_read_after_a_removal_is_reported_unless_a_fault_excuses_it(self):
        history = [request("put", 1, "ok 5"), request("get", 1.2, "ok 4"), request("get", 2, "ok 4")]
        self.expect(0, checks.removed_values(history, excuse("removals")))
        self.expect(1, checks.removed_values(history, []))

    def test_failed_requests_at_healthy_pods_are_reported_after_the_allowed_time(self):
        history = [request("get", 1, "error late"), request("add", 3, "error late"), request("get", 5, "error late", "bad")]
        self.expect(0, checks.disturbed_neighbours(history, "bad", 2, 9, 2))
        self.expect(1, checks.disturbed_neighbours(history, "bad", 0, 9, 4))
        self.expect(2, checks.disturbed_neighbours(history, "bad", 0, 9, 2))

    def test_a_heap_that_grows_with_every_drain_is_reported(self):
        self.expect(0, checks.leaks_in_moves("a", [(1, 1000), (2, 1500), (3, 1510)]))
        self.expect(1, checks.leaks_in_moves("a", [(1, 1000), (2, 1100), (3, 1200)]))

    def test_excess_threads_memory_descriptors_and_log_lines_are_reported(self):
        level = {"threads": 20, "KiB": 10, "descriptors": 30}
        self.expect(0, checks.leaks("a", level, level, 5, 0))
        self.expect(4, checks.leaks("a", level, {name: 10000 for name in level}, 5, 10))


unittest.main()
