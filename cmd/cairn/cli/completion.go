package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

// Help is shown under the usage line.
func (completionCmd) Help() string {
	return `Prints a completion script for cairn's commands and flags. Packages install it. If you installed only the binary:

  cairn completion bash > ~/.local/share/bash-completion/completions/cairn
  cairn completion zsh > DIR/_cairn               a directory of $fpath
  cairn completion fish > ~/.config/fish/completions/cairn.fish`
}

// Run is called by kong.
func (c *completionCmd) Run(d Deps, k *kong.Kong) error {
	script := map[string]func([]*kong.Node) string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}[c.Shell]
	_, err := io.WriteString(d.Stdout, script(visible(k.Model.Node)))
	return err
}

// visible is the node and all below it that help shows.
func visible(n *kong.Node) []*kong.Node {
	all := []*kong.Node{n}
	for _, child := range children(n) {
		all = append(all, visible(child)...)
	}
	return all
}

// children are the commands right below a node.
func children(n *kong.Node) []*kong.Node {
	return slices.DeleteFunc(slices.Clone(n.Children), func(n *kong.Node) bool { return n.Hidden })
}

// flags are those that a command takes, with those of the commands above it.
func flags(n *kong.Node) []*kong.Flag {
	return slices.Concat(n.AllFlags(true)...)
}

// firstSentence is short enough for a line in a menu.
func firstSentence(help string) string {
	first, _, _ := strings.Cut(help, ". ")
	first, _, _ = strings.Cut(first, " (default")
	return strings.TrimSuffix(strings.TrimSpace(first), ".")
}

// places are the patterns of the commands that words on the line may add up to, one for each below the root.
func places(nodes []*kong.Node) []string {
	var out []string
	for _, n := range nodes[1:] {
		out = append(out, shellQuote(n.FullPath()))
	}
	return out
}

// withValue returns the patterns of all flags that require a value, each after its command.
func withValue(nodes []*kong.Node) []string {
	var out []string
	for _, n := range nodes {
		for _, f := range flags(n) {
			if f.IsBool() || f.IsCounter() {
				continue
			}
			out = append(out, shellQuote(n.FullPath()+" --"+f.Name))
			if f.Short != 0 {
				out = append(out, shellQuote(n.FullPath()+" -"+string(f.Short)))
			}
		}
	}
	return out
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

func bashCompletion(nodes []*kong.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, `# bash completion of cairn; made by 'cairn completion bash'.
_cairn() {
    local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD-1]} at=cairn word commands= flags=
    if [[ $cur == = ]]; then
        cur=
    elif [[ $prev == = ]]; then
        prev=${COMP_WORDS[COMP_CWORD-2]}
    fi
    COMPREPLY=()
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        case "$at $word" in
        %s) at="$at $word" ;;
        esac
    done
    case "$at $prev" in
    %s) return ;; # a value: files
    esac
    case $at in
`, strings.Join(places(nodes), " | "), strings.Join(withValue(nodes), " | "))
	for _, n := range nodes {
		var names, options []string
		for _, c := range children(n) {
			names = append(names, c.Name)
		}
		for _, f := range flags(n) {
			options = append(options, "--"+f.Name)
		}
		fmt.Fprintf(&b, "    %s) commands=%s flags=%s ;;\n", shellQuote(n.FullPath()), shellQuote(strings.Join(names, " ")), shellQuote(strings.Join(options, " ")))
	}
	b.WriteString(`    esac
    if [[ $cur == -* ]]; then commands=$flags; fi
    COMPREPLY=($(compgen -W "$commands" -- "$cur"))
}
complete -o bashdefault -o default -F _cairn cairn
`)
	return b.String()
}

func zshCompletion(nodes []*kong.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, `#compdef cairn
# zsh completion of cairn; made by 'cairn completion zsh'.
_cairn() {
  local at=cairn word
  local -a commands flags
  for word in "${(@)words[2,CURRENT-1]}"; do
    case "$at $word" in
    %s) at="$at $word" ;;
    esac
  done
  case "$at ${words[CURRENT-1]}" in
  %s) _files; return ;;
  esac
  case $at in
`, strings.Join(places(nodes), " | "), strings.Join(withValue(nodes), " | "))
	describe := func(name, help string) string {
		return shellQuote(strings.ReplaceAll(name, ":", `\:`) + ":" + firstSentence(help))
	}
	for _, n := range nodes {
		var names, options []string
		for _, c := range children(n) {
			names = append(names, describe(c.Name, c.Help))
		}
		for _, f := range flags(n) {
			options = append(options, describe("--"+f.Name, f.Help))
		}
		fmt.Fprintf(&b, "  %s)\n    commands=(%s)\n    flags=(%s)\n    ;;\n", shellQuote(n.FullPath()), strings.Join(names, " "), strings.Join(options, " "))
	}
	b.WriteString(`  esac
  if [[ ${words[CURRENT]} == -* ]]; then
    _describe -o flag flags
  elif (( $#commands )); then
    _describe command commands
  else
    _files
  fi
}
if [[ $funcstack[1] == _cairn ]]; then _cairn "$@"; else compdef _cairn cairn; fi
`)
	return b.String()
}

func fishCompletion(nodes []*kong.Node) string {
	var b strings.Builder
	fmt.Fprintf(&b, `# fish completion of cairn; made by 'cairn completion fish'.
function __cairn_at
    set -l at cairn
    for word in (commandline -opc)[2..-1]
        switch "$at $word"
            case %s
                set at "$at $word"
        end
    end
    test "$at" = "$argv"
end
`, strings.Join(places(nodes), " "))
	for _, n := range nodes {
		at := "complete -c cairn -n " + shellQuote("__cairn_at "+n.FullPath())
		for _, c := range children(n) {
			fmt.Fprintf(&b, "%s -f -a %s -d %s\n", at, c.Name, fishQuote(firstSentence(c.Help)))
		}
		for _, f := range flags(n) {
			fmt.Fprintf(&b, "%s -l %s", at, f.Name)
			if f.Short != 0 {
				fmt.Fprintf(&b, " -s %c", f.Short)
			}
			if !f.IsBool() && !f.IsCounter() {
				b.WriteString(" -r")
			}
			fmt.Fprintf(&b, " -d %s\n", fishQuote(firstSentence(f.Help)))
		}
	}
	return b.String()
}

func fishQuote(s string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s) + "'"
}
