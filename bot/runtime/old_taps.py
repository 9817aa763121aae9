"""Migrates the taps that versions up to 0.21.0, or their backups, have left in the update queue.

While a tap is in that queue, a newer tap could overtake it and garble the draft. So the old taps
move to the journal, which a bot process routes before any new update.
"""

import json
from itertools import batched
from typing import Final

from bot.runtime import queues
from bot.settings import Settings
from bot.telegram.inbound.parsing.envelopes import Envelope, read_envelope
from engine import redis_keys
from engine.lanes import Lanes, RedisClient, State, write_even_if_full
from engine.service.core.queues import updates

_EMPTY_UPDATE: Final = b'{"update_id":0}'


async def move_to_journal(redis: RedisClient, settings: Settings) -> None:
    """Move the queued taps to the journal, in the order of their arrival. Idempotent."""
    partitions = int(await redis.get(redis_keys.PARTITION_COUNT) or 1)
    for lanes in queues.build_update_queues(redis, settings, partitions).queues:
        for taps in batched(await _list_taps(lanes), updates.BATCH, strict=False):
            job_ids = [tap.job_id for tap in taps]
            payload = json.dumps([tap.update for tap in taps])
            await write_even_if_full(redis, "HSET", redis_keys.JOURNAL, job_ids[0], payload)
            await lanes.set_payload(job_ids, _EMPTY_UPDATE)  # a job in flight can't be deleted
            await lanes.drain_by_id(job_ids)


async def _list_taps(lanes: Lanes) -> list[Envelope]:
    jobs = await lanes.inspector.browse(State.IN_FLIGHT, count=updates.TOTAL_CAP)
    for group in await lanes.inspector.count_waiting_by_group():
        jobs += await lanes.inspector.browse(State.WAITING, group, updates.TOTAL_CAP)
    jobs.sort(key=lambda job: job.seq)
    presses = [json.loads(job.payload) for job in jobs if b"callback_query" in job.payload]
    envelopes = map(read_envelope, presses)
    return [each for each in envelopes if each.is_tap and not each.metadata.is_waiting]
