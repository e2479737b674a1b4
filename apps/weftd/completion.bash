# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Completes `weftd` in bash. Options and their choices are those that its --help makes of the table of settings.
_weftd()
{
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} help form from
	# Bash breaks words at "=".
	if [ "$word" = = ]; then
		word=
	elif [ "$before" = = ]; then
		before=${COMP_WORDS[COMP_CWORD - 2]}
	fi
	[ "$before" != -c ] || before=--config
	help=$("${COMP_WORDS[0]}" --help 2>/dev/null)
	[[ $help =~ \ "$before"=([^[:space:]]+) ]] && form=${BASH_REMATCH[1]}
	case ${form:-} in
	FILE) from=(-f) ;;
	DIR) from=(-d) ;;
	[[:lower:]]*) from=(-W "${form//|/ }") ;;
	"") from=(-W "$(grep -oE -- '--[a-z-]+' <<<"$help" | sort -u)") ;;
	*) from=(-W "") ;;
	esac
	mapfile -t COMPREPLY < <(compgen "${from[@]}" -- "$word")
}
complete -o filenames -F _weftd weftd
