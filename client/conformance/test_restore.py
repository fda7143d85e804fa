"""The ledger continues from a state that is older than the collector's log."""

import shutil

from truth import LOG_SPAN


def test_restart_follows_a_restore_from_before_a_log_ended(cluster, start):
    node, copy = cluster.directory / "node-1", cluster.root / "copy"
    driver = start()
    driver.call("append", content="kept")
    cluster.kill_node(1)
    shutil.copytree(node, copy)
    cluster.start_node(1)
    cluster.leader()

    cluster.end_log()
    assert driver.call("append", content="undone")["index"] > LOG_SPAN
    cluster.admin("evidence", "checkpoint")
    cluster.stop()
    driver.kill()

    shutil.rmtree(node)
    copy.rename(node)
    cluster.recover_from(1)

    # The manual's steps for a profile that has verified the lost log.
    for name in ("admin.held.json", "admin.logs"):
        (cluster.directory / "clients" / name).rename(cluster.root / name)
    cluster.admin("cluster", "trust-policy", "--install")
    shutil.copy(
        cluster.directory / "policy.txt", cluster.profile.with_name("ledger.policy")
    )

    index = start(**driver.opening).call("append", content="new")["index"]
    assert index // LOG_SPAN == 1
    assert cluster.content(index) == "new"
