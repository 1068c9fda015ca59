# Teaches Argo CD the health of a SorchaPeerNetwork and a SorchaApplication. This file is a patch for the ConfigMap argocd-cm.
# See docs/operating/install-operator.md#deploy-with-flux-or-argo-cd.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.sorcha.org_SorchaPeerNetwork: |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function is_true(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end

    if status.observedGeneration ~= obj.metadata.generation or conditions.Ready == nil then
      return {status = "Progressing", message = "The operator has not seen this manifest yet."}
    elseif is_true("Stalled") and conditions.Stalled.reason == "Paused" then
      return {status = "Suspended", message = conditions.Stalled.message}
    elseif is_true("Stalled") then
      return {status = "Degraded", message = conditions.Stalled.message}
    end

    -- The condition Degraded may end by itself, for example when a node is added, so it must not fail a sync.
    local message = conditions.Ready.message
    if is_true("Degraded") then
      message = message .. " " .. conditions.Degraded.message
    end
    return {status = is_true("Ready") and "Healthy" or "Progressing", message = message}
  resource.customizations.health.sorcha.org_SorchaApplication: |
    local status = obj.status or {}
    for _, condition in ipairs(status.conditions or {}) do
      -- A refusal may end by itself, when the network's grant is synced, so it must not fail a sync.
      if condition.type == "Ready" and status.observedGeneration == obj.metadata.generation then
        return {status = condition.status == "True" and "Healthy" or "Progressing", message = condition.message}
      end
    end
    return {status = "Progressing", message = "The operator has not seen this application yet."}
