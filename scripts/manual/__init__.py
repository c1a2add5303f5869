"""The parts of the scripts that write and check the manual."""
