//! The burn backends, and the one that this process has selected.
//!
//! A process opens a GPU once, so the selection is made once, before any model is loaded. Without a
//! GPU, training runs on burn's flex backend and encoders run on the packed engine.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use burn::tensor::Device;
use verdict_config::model::DeviceChoice;

static SELECTED_GPU: OnceLock<Backend> = OnceLock::new();

/// A burn backend with its device. Clones share the device and its loss.
#[derive(Debug, Clone)]
pub struct Backend {
    name: &'static str,
    device: Device,
    is_lost: Arc<AtomicBool>,
}

impl Backend {
    fn new(name: &'static str, device: Device) -> Self {
        Self { name, device, is_lost: Arc::default() }
    }

    /// Returns burn's CPU backend, which is the reference of all engines.
    #[must_use]
    pub fn flex() -> Self {
        Self::new("flex", Device::flex())
    }

    /// Returns burn's older CPU backend.
    #[cfg(feature = "ndarray")]
    #[must_use]
    #[expect(deprecated, reason = "the feature exists to keep this backend available")]
    pub fn ndarray() -> Self {
        Self::new("ndarray", Device::ndarray())
    }

    /// Selects the device of this process. `auto` takes real GPUs only, and `gpu:N` counts software
    /// drivers after them. Once a GPU is selected, further calls change nothing.
    ///
    /// # Errors
    /// A sentence with advice, if `gpu:N` names a GPU that the program or the machine does not have.
    pub fn select(choice: DeviceChoice) -> Result<(), String> {
        if SELECTED_GPU.get().is_none()
            && let Some(device) = open_gpu(choice)?
        {
            SELECTED_GPU.get_or_init(|| Self::new("wgpu", device));
        }
        Ok(())
    }

    /// Returns the selected GPU, if there is one.
    #[must_use]
    pub fn gpu() -> Option<Self> {
        SELECTED_GPU.get().cloned()
    }

    /// Returns the name that outputs of this backend carry.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Runs work on the device. If it fails, the device counts as lost and gets no more work. Drivers
    /// report a loss by a panic as well as by an error.
    pub(crate) fn attempt<T>(&self, work: impl FnOnce(&Device) -> Option<T>) -> Option<T> {
        if self.is_lost() {
            return None;
        }
        let result = catch_unwind(AssertUnwindSafe(|| work(&self.device))).ok().flatten();
        self.is_lost.fetch_or(result.is_none(), Ordering::Relaxed);
        result
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

/// Returns the device for training, with gradients.
pub fn training_device() -> Device {
    Backend::gpu().unwrap_or_else(Backend::flex).device.autodiff()
}

#[cfg(not(feature = "gpu"))]
fn open_gpu(choice: DeviceChoice) -> Result<Option<Device>, String> {
    match choice {
        DeviceChoice::Auto | DeviceChoice::Cpu => Ok(None),
        DeviceChoice::Gpu(_) => Err(format!(
            "this program was built without GPU support, so it cannot use `{choice}`: build it with \
             `--features gpu`, or choose `cpu`"
        )),
    }
}

#[cfg(feature = "gpu")]
fn open_gpu(choice: DeviceChoice) -> Result<Option<Device>, String> {
    use burn::tensor::DeviceKind;

    const GPUS_OF_A_KIND_MAX: usize = 64;
    let open = |kind| Device::wgpu_options().device_kind(kind).init().ok();
    let kinds = [DeviceKind::DiscreteGpu, DeviceKind::IntegratedGpu, DeviceKind::VirtualGpu];
    let mut real =
        kinds.into_iter().flat_map(|kind| (0..GPUS_OF_A_KIND_MAX).map(kind).map_while(open));
    match choice {
        DeviceChoice::Cpu => Ok(None),
        DeviceChoice::Auto => Ok(real.next()),
        DeviceChoice::Gpu(number) => {
            let software = [DeviceKind::Cpu].into_iter().filter_map(open);
            real.chain(software).nth(number.into()).map(Some).ok_or_else(|| {
                format!(
                    "this machine has no `{choice}`: install the GPU's driver and the Vulkan \
                     loader, or choose `cpu`"
                )
            })
        }
    }
}
