"""Each check passes a good history, and finds the fault in a bad one."""
import unittest

import checks
from clients import Request


def request(verb, began, answer, pod="a"):
    return Request(verb, "key", pod, began, began + 0.5, answer)


def add(time, count, holder="a", token=1):
    return request("add", time, f"ok {count} {holder} {token} {time} {time + 0.1}")


def excuse(promise):
    return [checks.Excuse({promise}, 1.5, 2.5)]


class Checks(unittest.TestCase):
    def expect(self, count, violations):
        self.assertEqual(len(list(violations)), count)

    def test_two_holders(self):
        self.expect(0, checks.two_holders([add(1, 1), add(2, 2), add(3, 3, "b", 2)]))
        self.expect(1, checks.two_holders([add(1, 1), add(2, 2, "b", 2), add(3, 3)]))
        self.expect(1, checks.two_holders([add(1, 1), add(2, 2, "b", 1)]))

    def test_failed_requests(self):
        history = [request("get", 2, "error refused")]
        self.expect(0, checks.failed_requests(history, excuse("requests")))
        self.expect(1, checks.failed_requests(history, excuse("updates")))

    def test_lost_updates(self):
        history = [add(1, 7), add(3, 5), add(4, 6)]
        self.expect(0, checks.lost_updates(history, excuse("updates")))
        self.expect(1, checks.lost_updates(history, excuse("requests")))

    def test_lost_entries(self):
        timeline = [(1, "a", "loaded x"), (3, "b", "loaded x"), (4, "b", "loaded y"), (5, "a", "loaded x")]
        self.expect(1, checks.lost_entries(timeline, excuse("entries")))
        self.expect(2, checks.lost_entries(timeline, []))

    def test_removed_values(self):
        history = [request("put", 1, "ok 5"), request("get", 1.2, "ok 4"), request("get", 2, "ok 4")]
        self.expect(0, checks.removed_values(history, excuse("removals")))
        self.expect(1, checks.removed_values(history, []))

    def test_disturbed_neighbours(self):
        history = [request("get", 1, "error late"), request("get", 5, "error late", pod="bad")]
        self.expect(0, checks.disturbed_neighbours(history, "bad", 2, 9))
        self.expect(1, checks.disturbed_neighbours(history, "bad", 0, 9))

    def test_leaks(self):
        level = {"threads": 20, "MiB": 10, "descriptors": 30}
        self.expect(0, checks.leaks("a", level, level, 5, 0))
        self.expect(4, checks.leaks("a", level, {name: 100 for name in level}, 5, 10))


unittest.main()
