// `.ci/compat quick` leaves out these tests, whose names must begin with TestJava or TestCSharp.

package languages

import (
	"os"
	"path/filepath"
	"testing"

	"quorate/tests/compat/harness"
)

var java = language{
	fence:   "java",
	appends: "Appends.java",
	run:     "java",
	check:   `javac --release 17 -Xlint:all -Werror -d classes "$1"`,
}

var csharp = language{
	fence:   "csharp",
	appends: "Appends.cs",
	run:     "dotnet run",
	check:   `dotnet build "$1"`,
	prepare: prepareDotnet,
}

func TestJavaProgramOfTheManual(t *testing.T) { runProgramOfTheManual(t, java) }

func TestJavaAppendsExactlyOnce(t *testing.T) { appendExactlyOnce(t, java) }

func TestCSharpProgramOfTheManual(t *testing.T) { runProgramOfTheManual(t, csharp) }

func TestCSharpAppendsExactlyOnce(t *testing.T) { appendExactlyOnce(t, csharp) }

// prepareDotnet makes warnings errors. It keeps dotnet off the network, and lets no build server stay behind.
func prepareDotnet(t *testing.T, s *shell) {
	program := harness.Program(t, "DOTNET_BINARY")
	harness.Check(t, os.Symlink(program, filepath.Join(s.bin, "dotnet")))
	resolved, err := filepath.EvalSymlinks(program)
	harness.Check(t, err)
	s.env = append(s.env,
		"DOTNET_ROOT="+filepath.Dir(resolved),
		"DOTNET_CLI_HOME="+s.home,
		"DOTNET_CLI_TELEMETRY_OPTOUT=true",
		"DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=true",
		"DOTNET_CLI_USE_MSBUILD_SERVER=false",
		"DOTNET_GENERATE_ASPNET_CERTIFICATE=false",
		"DOTNET_ADD_GLOBAL_TOOLS_TO_PATH=false",
		"DOTNET_NOLOGO=true",
		"DOTNET_LTTNG=0",
		"DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=true",
		"MSBUILDDISABLENODEREUSE=1",
	)
	s.write(t, "nuget.config", "<configuration><packageSources><clear/></packageSources></configuration>")
	s.write(t, "Directory.Build.props", `<Project><PropertyGroup>
		<TreatWarningsAsErrors>true</TreatWarningsAsErrors>
		<UseSharedCompilation>false</UseSharedCompilation>
		<NuGetAudit>false</NuGetAudit>
	</PropertyGroup></Project>`)
}
