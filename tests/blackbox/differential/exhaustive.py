"""Fixed programs that call each function of functions.py, which a short random search would not."""
from . import functions
from .program import Administer, Connect, Program, Query, Send
from .statements import FUNCTION_EFFECTS


def run_and_observe(sql):
    """Each client sees its own state, and nothing of the other's."""
    observations = [Send(client, (Query((FUNCTION_EFFECTS,)),), "observe") for client in ("ann2", "ann1")]
    call = Send("ann1", (Query((sql,)),), "function_reach", pins=True)
    return [call, *observations, Send("ann1", (Query(("discard all",)),), "discard")]


def run_and_observe_others(sql):
    """For a pooler that does not notice the state: its owner may lose it, but no other client sees it."""
    own_state = FUNCTION_EFFECTS.replace("objid = 3", "objid = 3 and pid = pg_backend_pid()")
    observations = [Send(client, (Query((own_state,)),), "observe") for client in ("ann2", "ann3")]
    return [Send("ann1", (Query((sql,)),), "function_reach"), *observations, Send("ann1", (Query(("discard all",)),), "discard")]


def calls_of(effect):
    return [f"select public.{path}_{effect}()" for path in functions.PATHS] + [functions.use_of_object(path, effect) for path in functions.OBJECT_PATHS]


def every_path(effect):
    """Twice, because the pooler may treat the first call of a function differently."""
    return Program(2, (Connect("ann1"), Connect("ann2"), *(step for sql in calls_of(effect) * 2 for step in run_and_observe(sql))))


def every_path_unnoticed(effect):
    """Three clients share one server connection."""
    steps = [Connect("ann1"), Connect("ann2"), Connect("ann3"), *(step for sql in calls_of(effect) for step in run_and_observe_others(sql))]
    for template in functions.REDEFINITIONS if effect in functions.REDEFINED_EFFECTS else ():
        changes = [Administer(functions.redefinition(template, effect, target), "redefinition") for target in (effect, "nothing")]
        steps += [changes[0], *run_and_observe_others(f"select public.redefined_{effect}()"), changes[1]]
    return Program(1, tuple(steps))


def every_redefinition(effect, through_pooler):
    """Each object gains the effect after the pooler has had time to learn that the function has none."""
    def change(template, target):
        sql = functions.redefinition(template, effect, target)
        return Send("bob1", (Query((sql,)),), "redefinition", exclusive=True) if through_pooler else Administer(sql, "redefinition", redefines=True)

    calls, steps = run_and_observe(f"select public.redefined_{effect}()"), [Connect("ann1"), Connect("ann2"), Connect("bob1")]
    for template in functions.REDEFINITIONS:
        steps += [*calls * 3, change(template, effect), *calls, change(template, "nothing")]
    return Program(2, tuple(steps))
