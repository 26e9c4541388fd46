"""Reduces a failing plan while it keeps failing in the same way. An attempt takes minutes, so the likeliest reductions come first."""
import dataclasses
import time


def undisturbed(step):
    return dataclasses.replace(step, faults=(), signal="", signal_after=0)


def reductions(plan):
    """The last step is the one that failed, so it is never removed."""
    *earlier, last = plan.steps
    yield plan.with_steps([last])
    yield plan.with_steps([*map(undisturbed, earlier), last])
    size = len(earlier) // 2
    while size:
        for start in range(0, len(earlier), size):
            yield plan.with_steps([*earlier[:start], *earlier[start + size:], last])
        size //= 2
    for index, step in enumerate(plan.steps):
        simpler = [dataclasses.replace(step, faults=step.faults[:number] + step.faults[number + 1:]) for number in range(len(step.faults))]
        for replacement in (undisturbed(step), dataclasses.replace(step, signal="", signal_after=0), *simpler):
            yield plan.with_steps([*plan.steps[:index], replacement, *plan.steps[index + 1:]])
    yield dataclasses.replace(plan, setup=dataclasses.replace(plan.setup, slot=False))


def shrink(run, failure, seconds):
    """`run(plan, deadline)` returns a Failure or None. The result is the smallest failure that was found in time."""
    deadline, tried = time.monotonic() + seconds, set()
    while failure.plan.steps:
        tried.add(failure.plan)
        for plan in reductions(failure.plan):
            if time.monotonic() >= deadline:
                return failure
            if plan not in tried:
                tried.add(plan)
                found = run(plan, deadline)
                if found and found.signature == failure.signature:
                    failure = found
                    break
        else:
            break
    return failure
