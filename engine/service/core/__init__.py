"""Shared service infrastructure: process resources, requests and the transactional outbox."""
