"""The Ansible role and its playbooks."""
