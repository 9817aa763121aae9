"""Migrates the taps that versions up to 0.21.0, or their backups, have left in the update queue.

The update worker could apply them too, but a newer tap would overtake them and garble the draft.
"""

import json
from itertools import batched
from typing import Final

from bot.telegram.inbound.routing.router import Router
from engine.lanes import State
from engine.service.core import updates
from engine.service.core.context import Services

_EMPTY_UPDATE: Final = b'{"update_id":0}'


async def route_all(services: Services, router: Router) -> None:
    """Route the queued taps in the order of their arrival, and delete their jobs."""
    for lanes in services.updates.queues:
        jobs = await lanes.inspector.browse(State.IN_FLIGHT, count=updates.TOTAL_CAP)
        for group in await lanes.inspector.count_waiting_by_group():
            jobs += await lanes.inspector.browse(State.WAITING, group, updates.TOTAL_CAP)
        jobs.sort(key=lambda job: job.seq)
        queued = [json.loads(job.payload) for job in jobs if b"callback_query" in job.payload]
        envelopes = router.read_envelopes(queued)
        taps = [each for each in envelopes if each.is_tap and updates.WAITS not in each.content]
        for batch in batched(taps, updates.BATCH, strict=False):
            await router.route_queued(batch)
            job_ids = [tap.job_id for tap in batch]
            await lanes.set_payload(job_ids, _EMPTY_UPDATE)  # a job in flight can't be deleted
            await lanes.drain_by_id(job_ids)
