"""Parameter names that `postgres -c` accepts and a configuration file does not."""
from harness.waiting import wait_until


def test_no_name_in_etcd_blocks_a_reload_or_a_switchover(cluster):
    """One such line made every reload fail, and with it the election."""
    primary = cluster.wait_healthy()
    invalid = {"work-mem": "5MB", "app.settings.jwt_secret": "x", "a.b\nc": "x", "a.b$": "x", "include": "/absent", "a.nul": "x\0y", "Temp_Buffers": "no"}

    def patch(parameters):
        assert primary.rest("/config", "PATCH", {"postgresql": {"parameters": parameters}})[0] == 200

    patch({**invalid, "a.valid": "yes"})
    for node in cluster.nodes.values():
        wait_until("the valid parameter is loaded", 30, lambda: node.sql("show a.valid")[0] == "yes")
        assert node.sql("select count(*) from pg_file_settings where error is not null")[0] == "0"
    assert "app.settings.jwt_secret" in cluster.run("status", "--name", cluster.name).out
    primary.sql("create unlogged table scratch ()")
    assert "empties the unlogged tables: postgres.public.scratch" in cluster.run("cluster", "switchover", "--name", cluster.name, "--yes").err
    patch(dict.fromkeys([*invalid, "a.valid"]))
    cluster.wait_healthy().sql("drop table scratch")
