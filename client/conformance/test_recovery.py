"""The ledger continues from one node, which lacks an acknowledged batch."""

from truth import LOG_SPAN


def test_lost_majority_needs_a_new_policy_and_is_reported(cluster, start):
    driver = start()
    driver.call("append", content="kept")
    cluster.kill_node(1)
    driver.call("append", content="lost")
    cluster.stop()
    cluster.recover_from(1)
    assert driver.attempt("append", content="delayed").get("error") == "pending"

    cluster.admin("cluster", "trust-policy", "--out", "new.policy")
    (cluster.root / "new.policy").replace(cluster.profile.with_name("ledger.policy"))
    assert driver.call("append", content="new")["index"] > LOG_SPAN
    assert driver.attempt("close").get("error") == "set_aside"
