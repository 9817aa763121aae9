"""The composition root: builds the services and the components of a process, and runs them."""
