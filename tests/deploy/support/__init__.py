"""Tools for the tests, machines with systemd and Docker, and a cluster of Kubernetes."""
