"""Tools for the tests, machines with systemd and Docker, and what stands in for a kubelet."""
