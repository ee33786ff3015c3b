from contextlib import closing
from itertools import islice

import weft
from scripted import ScriptedTest, end, line, position, problem, stream

NOTICE = {
    "from": "sh.main",
    "to": "bj.main",
    "repeats": True,
    "unreceived": [{"origin": "sh.main", "first": "s2", "last": "s4"}],
}


def change(id, scn, origin):
    source = {"db": "shop", "table": "t", "instance": "sh.main", "origin": origin, "scn": scn}
    return line(op="c", key={"id": id}, after={"id": id}, source=source)


def take(count, first, second, **options):
    failover = [(second, "orders-bj")]
    with closing(weft.feed(first, "orders", failover=failover, failover_after=0, **options)) as feed:
        return list(islice(feed, count))


class Failover(ScriptedTest):
    def test_a_reader_continues_at_the_next_site_and_is_told_which_changes_it_lacks(self):
        read = change(1, "s1", "sh.main") + change(2, "s2", "sh.main") + change(3, "s3", "bj.main")
        sh = self.node(stream(position("p0"), read, end("p1")), problem(503))
        bj = self.node(stream(position("q0", failover=NOTICE), change(1, "t1", "sh.main"), end("q1")))
        told = take(4, sh.url, bj.url)
        self.assertEqual([each.position for each in told], ["p0", "p1", "q0", "q1"])
        self.assertEqual([bool(each.failover) for each in told], [False, False, True, False])
        self.assertEqual([told[2].failover.lacks(each) for each in told[1].changes], [False, True, False])
        self.assertEqual(bj.requests[0].path, "/v1/feeds/orders-bj/changes?failover=true&after=p1")

    def test_a_refused_position_is_an_error_only_if_no_site_accepts_it(self):
        sh, bj = self.node(problem(410)), self.node(stream(position("q0")))
        self.assertEqual(take(1, sh.url, bj.url, after="q0")[0].position, "q0")
        with self.assertRaises(weft.TooOld):
            take(1, self.dead_url(), self.node(problem(410)).url, after="p0")

    def test_a_site_is_not_left_for_a_short_failure(self):
        sh, bj = self.node(problem(503), problem(503), stream(position("p0"))), self.node()
        with closing(weft.feed(sh.url, "orders", failover=[(bj.url, "orders-bj")], failover_after=600)) as feed:
            self.assertEqual((next(feed).position, bj.requests), ("p0", []))
