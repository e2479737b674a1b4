# shellcheck shell=bash
rm $1
