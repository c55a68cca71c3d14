#!/bin/sh
# Grants the permissions of signed-in users. Everything else is denied. Run this with an admin key in CALLBOARD_TOKEN.
set -eu

callboard -q access allow 'jwt:*' caller Lot --action bid
callboard -q access allow 'jwt:*' caller Lot --action show
callboard -q access allow 'jwt:*' caller Lot --action openLots
callboard -q access allow 'jwt:*' subscriber '#lot-*'

callboard -q access allow 'jwt:*' caller 'Wallet/{subject}' --action show
callboard -q access allow 'jwt:*' subscriber '#wallet-{subject}'

# The caller role includes schedules and delayed calls. Users need neither, and could use them to exhaust the system's
# quota.
callboard -q access deny 'jwt:*' scheduler
