"""What Soak::Site has written about the site: its mounts, servers, ports and programs."""
import json
import sys

RUN = sys.argv[1]
with open(RUN + "/site.json") as file:
    SETTING = json.load(file)
