// Package guides runs the commands of the README and of the guides for containers, systemd and kubeadm, in their
// order, with real Docker, Compose, systemd, nginx and Kubernetes. The package has only tests. They need root on
// Debian 12, and micromamba for Compose and Kubernetes:
//
//	make test-guides
//	make test-guides RUN=Systemd
//
// Each test gets a sandbox (sandbox.sh): a throwaway copy of this machine without a network, in which it installs
// packages and starts daemons. A command must succeed, and print what the page shows below it.
//
// No image can be pulled there. So the Dockerfile's base image has a substitute: an image of the same name, with this
// machine's Go and its caches (docker.sh). The images of Kubernetes are made from its programs (kubeadm-files.sh).
package guides
