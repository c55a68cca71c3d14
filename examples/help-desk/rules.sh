#!/bin/sh
# Grants the permissions of signed-in users. Everything else is denied. Run this with an admin key in CALLBOARD_TOKEN.
set -eu

# A query counts as an action, and returns only the actors on which the caller is allowed that action.
for action in open close search perDay; do
  callboard -q access allow 'jwt:*' caller 'Ticket/{subject}:*' --action $action
done
for action in take close search perDay; do
  callboard -q access allow group:support caller Ticket --action $action
done
callboard -q access allow group:support caller 'Agent/{subject}' --action rename

# This query selects the caller's tickets itself, with :subject.
callboard -q access allow 'jwt:*' caller Ticket --action myTickets

# A JOIN needs the same permission on the actors that it looks up. Without it, the agent's name is null.
callboard -q access allow 'jwt:*' caller Agent --action myTickets
callboard -q access allow 'jwt:*' caller Agent --action search

# The caller role includes schedules and delayed calls, which users do not need.
callboard -q access deny 'jwt:*' scheduler
