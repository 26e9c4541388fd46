"""Fixed programs that call each function of functions.py, which a short random search would not."""
from . import functions
from .program import Administer, Connect, Program, Query, Send
from .statements import FUNCTION_EFFECTS


def run_and_observe(sql):
    """Each client sees its own state, and nothing of the other's."""
    observations = [Send(client, (Query((FUNCTION_EFFECTS,)),), "observe") for client in ("ann2", "ann1")]
    call = Send("ann1", (Query((sql,)),), "function_reach", pins=True)
    return [call, *observations, Send("ann1", (Query(("discard all",)),), "discard")]


def every_path(effect):
    """Twice, because the pooler may treat the first call of a function differently."""
    statements = [f"select public.{path}_{effect}()" for path in functions.PATHS] + [functions.use_of_object(path, effect) for path in functions.OBJECT_PATHS]
    return Program(2, (Connect("ann1"), Connect("ann2"), *(step for sql in statements * 2 for step in run_and_observe(sql))))


def every_redefinition(effect, through_pooler):
    """Each object gains the effect after the pooler has had time to learn that the function has none."""
    def change(template, target):
        sql = functions.redefinition(template, effect, target)
        return Send("bob1", (Query((sql,)),), "redefinition", exclusive=True) if through_pooler else Administer(sql, "redefinition", redefines=True)

    calls, steps = run_and_observe(f"select public.redefined_{effect}()"), [Connect("ann1"), Connect("ann2"), Connect("bob1")]
    for template in functions.REDEFINITIONS:
        steps += [*calls * 3, change(template, effect), *calls, change(template, "nothing")]
    return Program(2, tuple(steps))
