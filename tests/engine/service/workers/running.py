"""Runs the workers in the background during a test."""

from contextlib import AbstractAsyncContextManager

from engine.service.core.context import Services
from engine.service.workers.pool import WorkerPool
from testbed.room import SilentMessenger
from tests.support.tasks import running


def working(services: Services) -> AbstractAsyncContextManager[None]:
    return running(WorkerPool(services, SilentMessenger()).run)
