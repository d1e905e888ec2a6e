// Package kstatus runs the kstatus library and the Argo CD health check over the objects that
// operator/tests/it/kstatus.rs writes to the folder $KSTATUS_STATES. Start it with ./run.
package kstatus

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	lua "github.com/yuin/gopher-lua"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

const script = "../../../docs/operator/health.lua"

// A state is an object and the verdicts that it should get.
type state struct {
	Name    string
	Kstatus status.Status
	Argo    string
	Object  *unstructured.Unstructured
}

func states(t *testing.T) []state {
	var all []state
	for _, kind := range []string{"FlowerCluster", "FlowerPartition", "FlowerBackup", "FlowerRestore"} {
		text, err := os.ReadFile(filepath.Join(os.Getenv("KSTATUS_STATES"), kind+".json"))
		if err != nil {
			t.Fatalf("%v; start this test with e2e/checks/kstatus/run", err)
		}
		var list []state
		if err := json.Unmarshal(text, &list); err != nil || len(list) == 0 {
			t.Fatalf("no states of %s: %v", kind, err)
		}
		all = append(all, list...)
	}
	return all
}

func TestKstatus(t *testing.T) {
	for _, state := range states(t) {
		t.Run(state.Object.GetKind()+"/"+state.Name, func(t *testing.T) {
			result, err := status.Compute(state.Object)
			if err != nil {
				t.Fatal(err)
			}
			if result.Status != state.Kstatus {
				t.Errorf("got %s (%s), want %s", result.Status, result.Message, state.Kstatus)
			}
		})
	}
}

func TestArgoHealthCheck(t *testing.T) {
	for _, state := range states(t) {
		t.Run(state.Object.GetKind()+"/"+state.Name, func(t *testing.T) {
			// Only the base library, so that the script does not need `useOpenLibs`.
			vm := lua.NewState(lua.Options{SkipOpenLibs: true})
			defer vm.Close()
			vm.Push(vm.NewFunction(lua.OpenBase))
			vm.Call(0, 0)
			vm.SetGlobal("obj", toLua(vm, state.Object.Object))
			if err := vm.DoFile(script); err != nil {
				t.Fatal(err)
			}
			health, message := vm.GetField(vm.Get(-1), "status"), vm.GetField(vm.Get(-1), "message")
			if health.String() != state.Argo || lua.LVAsString(message) == "" {
				t.Errorf("got %s (%s), want %s with a message", health, message, state.Argo)
			}
		})
	}
}

func toLua(vm *lua.LState, value any) lua.LValue {
	switch value := value.(type) {
	case bool:
		return lua.LBool(value)
	case int64:
		return lua.LNumber(value)
	case float64:
		return lua.LNumber(value)
	case string:
		return lua.LString(value)
	case []any:
		table := vm.NewTable()
		for _, item := range value {
			table.Append(toLua(vm, item))
		}
		return table
	case map[string]any:
		table := vm.NewTable()
		for key, item := range value {
			table.RawSetString(key, toLua(vm, item))
		}
		return table
	}
	return lua.LNil
}
