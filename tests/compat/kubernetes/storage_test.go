package kubernetes

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	kuberuntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/util/feature"
	gates "k8s.io/component-base/featuregate/testing"

	"quorate/tests/compat/harness"
)

// storageTests lists the tests of k8s.io/apiserver/pkg/storage/testing that run.
var storageTests = []any{
	// This one watches from revision 1, so it must come before any test that compacts.
	suite.RunWatchSemantics,

	suite.RunOptionalTestProgressNotify,
	suite.RunSendInitialEventsBackwardCompatibility,
	suite.RunTestClusterScopedWatch,
	suite.RunTestCompactRevision,
	suite.RunTestConditionalDelete,
	suite.RunTestConsistentList,
	suite.RunTestCreate,
	suite.RunTestCreateWithKeyExist,
	suite.RunTestCreateWithTTL,
	suite.RunTestDelayedWatchDelivery,
	suite.RunTestDeleteTriggerWatch,
	suite.RunTestDeleteWithConflict,
	suite.RunTestDeleteWithSuggestion,
	suite.RunTestDeleteWithSuggestionAndConflict,
	suite.RunTestDeleteWithSuggestionOfDeletedObject,
	suite.RunTestGet,
	suite.RunTestGetListNonRecursive,
	suite.RunTestGetListRecursivePrefix,
	suite.RunTestGuaranteedUpdate,
	suite.RunTestGuaranteedUpdateChecksStoredData,
	suite.RunTestGuaranteedUpdateWithConflict,
	suite.RunTestGuaranteedUpdateWithSuggestionAndConflict,
	suite.RunTestGuaranteedUpdateWithTTL,
	suite.RunTestList,
	suite.RunTestListContinuation,
	suite.RunTestListContinuationWithFilter,
	suite.RunTestListInconsistentContinuation,
	suite.RunTestListPaginationRareObject,
	suite.RunTestListPaging,
	suite.RunTestListResourceVersionMatch,
	suite.RunTestNamespaceScopedList,
	suite.RunTestNamespaceScopedWatch,
	suite.RunTestOptionalWatchBookmarksWithCorrectResourceVersion,
	suite.RunTestPreconditionalDeleteWithOnlySuggestionPass,
	suite.RunTestPreconditionalDeleteWithSuggestion,
	suite.RunTestStats,
	suite.RunTestTransformationFailure,
	suite.RunTestUnconditionalDelete,
	suite.RunTestValidateDeletionWithOnlySuggestionValid,
	suite.RunTestValidateDeletionWithSuggestion,
	suite.RunTestWatch,
	suite.RunTestWatchContextCancel,
	suite.RunTestWatchDeleteEventObjectHaveLatestRV,
	suite.RunTestWatchDispatchBookmarkEvents,
	suite.RunTestWatchError,
	suite.RunTestWatchFromNonZero,
	suite.RunTestWatchFromZero,
	suite.RunTestWatchInitializationSignal,
	suite.RunTestWatchWithUnsafeDelete,
	suite.RunTestWatcherTimeout,
	suite.RunWatchErrorIsBlockingFurtherEvents,
	suite.RunWatchListMatchSingle,
	suite.RunWatchSemanticInitialEventsExtended,
}

// exclusions gives the reason for each test of the suite that does not run, by its name.
var exclusions = map[string]string{}

func function(test any) *runtime.Func {
	return runtime.FuncForPC(reflect.ValueOf(test).Pointer())
}

func nameOf(test any) string {
	return strings.TrimPrefix(filepath.Ext(function(test).Name()), ".")
}

func TestStorage(t *testing.T) {
	backend := newBackend(t)
	for _, test := range storageTests {
		// The longest test writes 1,000 objects, one after another.
		t.Run(nameOf(test), func(t *testing.T) { run(harness.Within(t, 3*patience), t, backend, test) })
	}
}

// run calls a test with a new store, and with the hooks that its signature asks for.
func run(ctx context.Context, t *testing.T, backend *backend, test any) {
	if nameOf(test) == nameOf(suite.RunTestWatchWithUnsafeDelete) {
		gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.AllowUnsafeMalformedObjectDeletion, true)
	}
	s := backend.newStore(t)
	switch test := test.(type) {
	case func(context.Context, *testing.T, storage.Interface):
		if nameOf(test) == nameOf(suite.RunTestOptionalWatchBookmarksWithCorrectResourceVersion) {
			// Only the watch cache sends these bookmarks.
			test(ctx, t, patientCreates{s.cached(t)})
		} else {
			test(ctx, t, s)
		}
	case func(context.Context, *testing.T, suite.InterfaceWithPrefixTransformer):
		test(ctx, t, s)
	case func(context.Context, *testing.T, suite.InterfaceWithCorruptTransformer):
		test(ctx, t, s)
	case func(context.Context, *testing.T, storage.Interface, suite.KeyValidation):
		test(ctx, t, s, s.checkStored)
	case func(context.Context, *testing.T, suite.InterfaceWithPrefixTransformer, suite.KeyValidation):
		test(ctx, t, s, s.checkStored)
	case func(context.Context, *testing.T, storage.Interface, suite.CallsValidation):
		test(ctx, t, s, s.checkCalls)
	case func(context.Context, *testing.T, storage.Interface, suite.Compaction):
		test(ctx, t, s, s.compact)
	case func(context.Context, *testing.T, storage.Interface, suite.IncreaseRVFunc):
		test(ctx, t, s, s.makeRevision)
	case func(context.Context, *testing.T, suite.IncreaseRVFunc, storage.Interface):
		test(ctx, t, s.makeRevision, s)
	case func(context.Context, *testing.T, storage.Interface, suite.IncreaseRVFunc, suite.Compaction):
		test(ctx, t, s, s.makeRevision, s.compact)
	case func(context.Context, *testing.T, storage.Interface, suite.Compaction, bool, *suite.KubernetesRecorder):
		const cached = false
		test(ctx, t, s, s.compact, cached, s.lists)
	case func(context.Context, *testing.T, storage.Interface, suite.IncreaseRVFunc, bool, bool, bool):
		const cached, consistentReads, snapshots = false, true, false
		test(ctx, t, s, s.makeRevision, cached, consistentReads, snapshots)
	case func(context.Context, *testing.T, storage.Interface, bool):
		// Without a cache, no bookmarks are due. With one, they are.
		t.Run("store", func(t *testing.T) { test(ctx, t, backend.newStore(t), false) })
		t.Run("cache", func(t *testing.T) { test(ctx, t, backend.newStore(t).cached(t), true) })
	case func(context.Context, *testing.T, storage.Interface, kuberuntime.Codec, value.Transformer, bool):
		// The store asks for a count until it has a way to list keys. Then it also estimates sizes.
		test(ctx, t, s, s.codec, s.transformer, false)
		s.SetKeysFunc(s.podKeys)
		test(ctx, t, s, s.codec, s.transformer, true)
	default:
		t.Fatalf("run has no case for %T; add one", test)
	}
}

// A newer version of the module must not bring tests that nobody runs.
func TestEveryStorageTestRunsOrHasAReason(t *testing.T) {
	first := function(storageTests[0])
	source, _ := first.FileLine(first.Entry())
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(source), "*.go"))
	harness.Check(t, err)
	var declared, listed []string
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		harness.Check(t, err)
		for _, declaration := range file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv == nil {
				if name := f.Name.Name; strings.HasPrefix(name, "Run") && !strings.HasPrefix(name, "RunBenchmark") {
					declared = append(declared, name)
				}
			}
		}
	}
	for _, test := range storageTests {
		listed = append(listed, nameOf(test))
	}
	for name, reason := range exclusions {
		if reason == "" {
			t.Errorf("%s is excluded without a reason", name)
		}
		listed = append(listed, name)
	}
	for _, name := range declared {
		if !slices.Contains(listed, name) {
			t.Errorf("%s does not run; add it to storageTests, or to exclusions with a reason", name)
		}
	}
	if len(listed) != len(declared) {
		t.Errorf("%d tests are listed, but %s declares %d", len(listed), filepath.Dir(source), len(declared))
	}
	t.Logf("%d tests run, %d are excluded", len(storageTests), len(exclusions))
}
