// Package languages uses `quorate proxy --http` from Go, Java and C#, with only their standard libraries.
// It runs the examples of docs/develop/any-language.md, and the programs in the folder appends.
//
// It needs go, java, javac, curl and jq on PATH. The variable DOTNET_BINARY names dotnet.
package languages
