"""What a process reports about itself: heartbeats, metrics and the traffic of each chat."""
