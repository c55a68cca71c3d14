#!/bin/sh
# Grants the permissions of customers and approvers. Everything else is denied. Run this with an admin key in CALLBOARD_TOKEN.
set -eu

for action in ask messages stop '$log'; do
  callboard -q access allow 'jwt:*' caller 'Conversation/{subject}' --action "$action"
done
callboard -q access allow 'jwt:*' caller 'Reply/{subject}:*' --action read

callboard -q access allow group:approvers caller Conversation --action waiting
callboard -q access allow group:approvers caller Answer --action signal.approval
# An approver is also a customer, and must not approve their own refund.
callboard -q access deny 'jwt:*' caller 'Answer/{subject}:*'

callboard -q access deny 'jwt:*' scheduler
