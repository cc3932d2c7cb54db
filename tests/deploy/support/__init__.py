"""Tools for the tests, and what stands in for a container engine."""
