-- Argo CD health check for FlowerCluster, FlowerPartition, FlowerBackup and FlowerRestore.
local status = obj.status or {}
local backedUp = obj.kind == "FlowerBackup" and status.phase == "Completed"
if status.observedGeneration ~= obj.metadata.generation and not backedUp then
  return { status = "Progressing", message = "waiting for the Flower operator" }
end

local conditions = {}
for _, condition in ipairs(status.conditions or {}) do
  conditions[condition.type] = condition
end
local ready = conditions.Ready or {}
local hold = (status.plan or {}).hold

if conditions.Stalled then
  return { status = "Degraded", message = conditions.Stalled.message }
end
if hold == "Paused" or hold == "Hibernated" then
  return { status = "Suspended", message = status.plan.message }
end
if obj.kind ~= "FlowerCluster" and (ready.reason == "Paused" or ready.reason == "Hibernated") then
  return { status = "Suspended", message = ready.message }
end
if conditions.Reconciling then
  return { status = "Progressing", message = conditions.Reconciling.message }
end
if ready.status == "False" then
  return { status = "Progressing", message = ready.message }
end
return { status = "Healthy", message = ready.message or "the backup is complete" }
