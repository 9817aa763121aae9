"""The moment of a confirmation, which limits an action to the jobs that the operator saw."""

from typing import NamedTuple, Self

from engine.lanes import Lanes, Record, State
from engine.service.core.context import Services


class Cutoff(NamedTuple):
    """A moment on the clocks of all guess and update queues, which may be on different servers."""

    times_us: tuple[int, ...]

    @classmethod
    async def read(cls, services: Services) -> Self:
        """Return the present moment."""
        return cls(tuple([await lanes.inspector.now_us() for lanes in _list_queues(services)]))

    def fits(self, services: Services) -> bool:
        """Return whether there is a time for each queue, which a submitted form may lack."""
        return len(self.times_us) == len(_list_queues(services))

    def includes(self, services: Services, lanes: Lanes, job: Record) -> bool:
        """Return whether a job of ``lanes`` had been enqueued, or dead-lettered, by this moment."""
        time_us = self.times_us[_list_queues(services).index(lanes)]
        if job.state is State.DEAD:
            return job.at_ms * 1_000 <= time_us
        return job.seq < time_us


def _list_queues(services: Services) -> list[Lanes]:
    return [*services.guesses.queues, *services.updates.queues]
